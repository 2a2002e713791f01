// SPDX-License-Identifier: MPL-2.0

package schedule_test

import (
	"archive/zip"
	"errors"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"time"
	_ "time/tzdata" // for hosts without zone files

	"pgregory.net/rapid"
)

// TestTheZoneFilesOfTheHostDoNotCount runs itself on a host where Berlin has the clocks of New York.
func TestTheZoneFilesOfTheHostDoNotCount(t *testing.T) {
	t.Parallel()
	if os.Getenv("ZONEINFO") == "" {
		zones, err := zip.OpenReader("zoneinfo.zip")
		if err != nil {
			t.Fatal(err)
		}
		newYork, err := fs.ReadFile(zones, "America/New_York")
		dir := t.TempDir()
		if err := errors.Join(err, zones.Close(), os.Mkdir(filepath.Join(dir, "Europe"), 0o700), os.WriteFile(filepath.Join(dir, "Europe", "Berlin"), newYork, 0o600)); err != nil {
			t.Fatal(err)
		}
		again := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^"+t.Name()+"$")
		again.Env = append(os.Environ(), "ZONEINFO="+dir)
		if out, err := again.CombinedOutput(); err != nil {
			t.Errorf("%v\n%s", err, out)
		}
		return
	}
	zone, err := time.LoadLocation("Europe/Berlin")
	if err != nil {
		t.Fatal(err)
	}
	morning := time.Date(2026, 1, 5, 9, 0, 0, 0, zone).UTC()
	next := spec{Cron: "CRON_TZ=Europe/Berlin 0 9 * * *"}.Next(at("2026-01-05 00:00:00"), "k")
	if !morning.Equal(at("2026-01-05 14:00:00")) || !next.Equal(at("2026-01-05 08:00:00")) {
		t.Errorf("9:00 is %v on this host, and the schedule fires at %v", morning, next)
	}
}

// TestGapsCountChangesOfClocks checks the shortest and the longest interval, on which the rules
// for roles depend.
func TestGapsCountChangesOfClocks(t *testing.T) {
	t.Parallel()
	for cron, want := range map[string][2]time.Duration{
		"CRON_TZ=Europe/Berlin 0 9 * * *":    {23 * time.Hour, 25 * time.Hour},
		"CRON_TZ=Europe/Berlin 30 2 * * *":   {23*time.Hour + 30*time.Minute, 25 * time.Hour},
		"CRON_TZ=Europe/Berlin 0 * * * *":    {time.Hour, 2 * time.Hour},
		"CRON_TZ=Europe/Berlin 0 9 * * MON":  {167 * time.Hour, 169 * time.Hour},
		"CRON_TZ=Asia/Kolkata 0 9 * * *":     {24 * time.Hour, 24 * time.Hour},
		"CRON_TZ=UTC 0 9 * * *":              {24 * time.Hour, 24 * time.Hour},
		"CRON_TZ=Pacific/Apia 0 9 * * *":     {24 * time.Hour, 24 * time.Hour}, // it skipped a day in 2011
		"CRON_TZ=Europe/Berlin 0 0 29 FEB ?": {1461 * 24 * time.Hour, 1461 * 24 * time.Hour},
		"CRON_TZ=Europe/Berlin 30 1,2 * * *": {30 * time.Minute, 24 * time.Hour},

		"0 * * * *":    {time.Hour, time.Hour},
		"0 0 * * *":    {24 * time.Hour, 24 * time.Hour},
		"0 9-17 * * *": {time.Hour, 16 * time.Hour},
		"0 0 * * 1-5":  {24 * time.Hour, 72 * time.Hour},
		"0 0 1 * *":    {28 * 24 * time.Hour, 31 * 24 * time.Hour},
		"0 0 29 2 *":   {1461 * 24 * time.Hour, 1461 * 24 * time.Hour},
		// This is from 31 January 23:59 to 1 January of the next year, with a leap day in between.
		"* * * 1 *": {time.Minute, 335*24*time.Hour + time.Minute},
	} {
		s := spec{Cron: cron}
		if s.Validate() != nil || s.MinInterval() != want[0] || s.MaxInterval() != want[1] {
			t.Errorf("%s: %v to %v, want %v", cron, s.MinInterval(), s.MaxInterval(), want)
		}
	}
	if got := (spec{Period: time.Hour}).MaxInterval(); got != time.Hour {
		t.Errorf("period: got %s", got)
	}
	tooLong := spec{Cron: "CRON_TZ=Europe/Berlin 0 9 * * *", Window: 24 * time.Hour}
	if err := tooLong.Validate(); err == nil {
		t.Error("a window is accepted that is longer than the day on which clocks go forward")
	}
}

// TestFiresAreWhatTheClocksShow compares fires with a walk through all minutes around a change
// of the clocks: a minute fires if the clocks show a time of the schedule for the first time, or
// have just skipped one.
func TestFiresAreWhatTheClocksShow(t *testing.T) {
	t.Parallel()
	rapid.Check(t, func(t *rapid.T) {
		name := rapid.SampledFrom([]string{"Europe/Berlin", "America/New_York", "Australia/Lord_Howe"}).Draw(t, "zone")
		zone, err := time.LoadLocation(name)
		if err != nil {
			t.Fatal(err)
		}
		plain := drawCron(t)
		utc, s := spec{Cron: plain}, spec{Cron: "CRON_TZ=" + name + " " + plain}
		_, change := time.Date(rapid.IntRange(2026, 2050).Draw(t, "year"), rapid.SampledFrom([]time.Month{1, 7}).Draw(t, "month"), 1, 0, 0, 0, 0, zone).ZoneBounds()
		wall := func(t time.Time) time.Time {
			_, offset := t.In(zone).Zone()
			return t.UTC().Add(time.Duration(offset) * time.Second)
		}
		begin := change.Add(-26 * time.Hour).UTC().Truncate(time.Hour)
		latest, last := wall(begin), begin
		due := utc.Next(latest, "")
		for now := begin.Add(time.Minute); now.Before(begin.Add(52 * time.Hour)); now = now.Add(time.Minute) {
			shows := wall(now)
			if !shows.After(latest) {
				continue
			}
			latest = shows
			if due.After(shows) {
				continue
			}
			due = utc.Next(shows, "")
			if got := s.Next(last, ""); !got.Equal(now) {
				t.Fatalf("%s after %v: %v, want %v", s.Cron, last, got, now)
			}
			if gap := now.Sub(last); !last.Equal(begin) && (gap != s.Interval(last) || gap != s.Interval(now.Add(-1)) || gap < s.MinInterval() || gap > s.MaxInterval()) {
				t.Fatalf("%s from %v to %v: Interval %v, %v, at least %v, at most %v",
					s.Cron, last, now, s.Interval(last), s.Interval(now.Add(-1)), s.MinInterval(), s.MaxInterval())
			}
			last = now
		}
	})
}
