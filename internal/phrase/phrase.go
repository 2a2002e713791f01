// SPDX-License-Identifier: MPL-2.0

// Package phrase words counts and lists, for the messages of the engine and of the command.
package phrase

import (
	"fmt"
	"strings"
)

// Plural returns a number with its noun: 1 key, 2 keys.
func Plural[N int | uint64](n N, noun string) string {
	if n == 1 {
		return "1 " + noun
	}
	return fmt.Sprintf("%d %ss", n, noun)
}

// Few returns the first names as text, at most most of them, and how many more there are of all.
func Few(names []string, most, all int) string {
	names = names[:min(len(names), most)]
	text := strings.Join(names, ", ")
	if more := all - len(names); more > 0 {
		text += fmt.Sprintf(" and %d more", more)
	}
	return text
}

// AtMost returns the first most names, and one more item that counts the rest, if there is any.
func AtMost(names []string, most int) []string {
	if len(names) <= most {
		return names
	}
	return append(names[:most:most], fmt.Sprintf("and %d more", len(names)-most))
}
