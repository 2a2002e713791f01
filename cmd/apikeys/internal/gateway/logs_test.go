// SPDX-License-Identifier: MPL-2.0

package gateway

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

// pipe is a stream whose reader stalls until reads is closed.
type pipe struct {
	lockedBuffer
	reads chan struct{}
	wrong string // a write that could be mixed with those of other programs
}

func newPipe() *pipe { return &pipe{reads: make(chan struct{})} }

func (p *pipe) Write(text []byte) (int, error) {
	<-p.reads
	if len(text) > wholePipeWrite && bytes.Count(text, []byte{'\n'}) > 1 || !bytes.HasSuffix(text, []byte{'\n'}) {
		p.wrong = fmt.Sprintf("%d bytes, %.100s", len(text), text)
	}
	return p.lockedBuffer.Write(text)
}

// lostLines returns the metric for a stream.
func lostLines(t *testing.T, logs *Logs, stream string) int {
	t.Helper()
	m := newMetrics(logs)
	families, err := m.registry.Gather()
	must(t, err)
	for _, f := range families {
		for _, metric := range f.GetMetric() {
			if f.GetName() == "apikeys_gateway_log_lines_lost_total" && metric.GetLabel()[0].GetValue() == stream {
				return int(metric.GetCounter().GetValue())
			}
		}
	}
	t.Fatalf("no metric for %s", stream)
	return 0
}

// TestAStalledReaderOfTheLogHoldsUpNobody logs more than there is room for while nobody
// reads. Both logs report the loss, and what was not lost is whole and in order.
func TestAStalledReaderOfTheLogHoldsUpNobody(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		stdout, stderr := newPipe(), newPipe()
		logs := OpenLogs(stdout, stderr, slog.LevelInfo)
		const lines = 6000
		rest := strings.Repeat("x", 1000)
		logs.requests.Info("request", "n", 0, "rest", strings.Repeat("x", 2*wholePipeWrite))
		for n := 1; n < lines; n++ {
			logs.requests.Info("request", "n", n, "rest", rest)
		}
		lost := lostLines(t, logs, "stdout")
		if lost < lines/10 || lost > lines/2 {
			t.Errorf("%d of %d lines are lost", lost, lines)
		}
		close(stderr.reads)
		time.Sleep(lossInterval)
		synctest.Wait()
		if report := fmt.Sprintf(`"stdout":%d,"stderr":0}`, lost); strings.Count(stderr.String(), report) != 1 {
			t.Errorf("want a line with %s, got %s", report, stderr)
		}
		time.Sleep(10 * lossInterval)
		synctest.Wait()
		if n := strings.Count(stderr.String(), "\n"); n != 1 {
			t.Errorf("the loss is reported %d times", n)
		}

		close(stdout.reads)
		synctest.Wait()
		logs.requests.Info("request", "n", lines)
		logs.Say("the last words")
		logs.Close()
		written := json.NewDecoder(strings.NewReader(stdout.String()))
		for n := 0; ; n++ {
			var line struct{ N int }
			if err := written.Decode(&line); errors.Is(err, io.EOF) {
				if n != lines-lost+1 {
					t.Errorf("%d lines are written and %d lost, of %d", n, lost, lines+1)
				}
				break
			} else if err != nil {
				t.Fatal(err)
			}
			if line.N != n && line.N != lines {
				t.Fatalf("line %d is written after line %d", line.N, n-1)
			}
		}
		if stdout.wrong != "" || !strings.HasSuffix(stderr.String(), "\nthe last words\n") {
			t.Errorf("written at once: %s; the standard error ends with %s", stdout.wrong, stderr)
		}
	})
}

// TestAReportOfLossThatIsLostIsRepeated stalls the reader of both logs, as happens if they
// go to the same one.
func TestAReportOfLossThatIsLostIsRepeated(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		stderr := newPipe()
		logs := OpenLogs(failing{}, stderr, slog.LevelInfo)
		logs.events.Info("the reader stalls at this line")
		synctest.Wait()
		logs.Say("%s", strings.Repeat("\n", maxWaiting-1)) // fills the room to the last byte
		logs.requests.Info("request")
		time.Sleep(2*lossInterval + time.Second)
		synctest.Wait()
		if lost := lostLines(t, logs, "stderr"); lost != 2 {
			t.Errorf("%d lines are lost, want two reports", lost)
		}
		close(stderr.reads)
		time.Sleep(2 * lossInterval)
		synctest.Wait()
		logs.Close()
		if got := strings.TrimSpace(stderr.String()); strings.Count(got, `"stdout":1,`) != 1 || !strings.HasSuffix(got, `"stdout":1,"stderr":2}`) {
			t.Errorf("the log ends with %s", got[max(0, len(got)-500):])
		}
	})
}

func TestLogsThatNobodyReadsDoNotHoldUpTheEnd(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		stdout, stderr := newPipe(), newPipe()
		logs := OpenLogs(stdout, stderr, slog.LevelInfo)
		logs.requests.Info("request")
		logs.events.Info("drained")
		began := time.Now()
		logs.Close()
		if took := time.Since(began); took != 2*lastWrite {
			t.Errorf("it took %s", took)
		}
		close(stdout.reads)
		close(stderr.reads)
		synctest.Wait()
		if !strings.Contains(stderr.String(), "nothing reads the standard output") {
			t.Errorf("the log says %s", stderr)
		}
	})
}

// failing is a stream on a full disk.
type failing struct{}

func (failing) Write([]byte) (int, error) { return 0, errors.New("no space left on device") }

func TestLinesThatCannotBeWrittenAreCounted(t *testing.T) {
	t.Parallel()
	stderr := &lockedBuffer{}
	logs := OpenLogs(failing{}, stderr, slog.LevelInfo)
	for range 3 {
		logs.requests.Info("request")
	}
	logs.Close()
	if n := lostLines(t, logs, "stdout"); n != 3 || !strings.Contains(stderr.String(), `"stdout":3,"stderr":0}`) {
		t.Errorf("%d lines are lost, and the log says %s", n, stderr)
	}
}
