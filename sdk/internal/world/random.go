// SPDX-License-Identifier: MPL-2.0

package world

import (
	"cmp"
	"math/rand/v2"
	"os"
	"regexp"
	"strconv"
	"strings"
)

var randomDays = regexp.MustCompile(`(?m)^random ([0-9]+) days seed=([0-9]+)\n`)

// randomised returns a script with the steps of its random days.
func randomised(script string) string {
	return randomDays.ReplaceAllStringFunc(script, func(text string) string {
		found := randomDays.FindStringSubmatch(text)
		days, _ := strconv.Atoi(cmp.Or(os.Getenv("WORLD_DAYS"), found[1]))
		seed, _ := strconv.ParseUint(cmp.Or(os.Getenv("WORLD_SEED"), found[2]), 10, 64)
		return daysOf(days, rand.New(rand.NewPCG(seed, seed))) //nolint:gosec // a failure has to be repeatable
	})
}

// daysOf returns days on which operators and people at the customer's do something, for a world with an
// overlap of four days. The program service sends requests on each day, and nightly, which has a copy of
// its file, on every second one.
func daysOf(days int, random *rand.Rand) string {
	var script strings.Builder
	sends := func(program string) {
		script.WriteString(program + ": send = 200 with any\nsettle\n" + program + ": send = 200 with any\n")
	}
	check := -1 // the day on which the overlap of a precaution is over
	for day := range days {
		if day == check {
			script.WriteString("old_refused\n")
		}
		for range random.IntN(3) {
			switch event := random.IntN(10); {
			case event < 3:
				script.WriteString("page\n")
			case event < 5:
				script.WriteString("install\n")
			case event == 5:
				script.WriteString("service: redeem link\n")
			case event == 6: // the customer has to follow the mail at once, on both machines
				script.WriteString("revoke current\nservice: redeem link\ncopy key night\n")
			case event == 7 && day >= check:
				script.WriteString("rollback\n")
			case event == 8 && day >= check:
				script.WriteString("precaution\n")
				check = day + 5
			default:
				script.WriteString("rotate overlap=96h\n")
			}
		}
		sends("service")
		if day%2 == 1 {
			script.WriteString("nightly: client link file=night\n")
			sends("nightly")
			script.WriteString("nightly: exit\n")
		}
		script.WriteString("advance 24h\n")
	}
	return script.String()
}
