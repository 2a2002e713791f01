// SPDX-License-Identifier: MPL-2.0

// Package advicetest has the closed list of commands that may be proposed. Each is still right if it
// is run twice, by two people, or tomorrow. Tests check every command that they see against it.
package advicetest

import (
	"regexp"
	"strings"
)

var (
	// server matches the flags that say which Vault and mount a command is for, and quotes.
	server = regexp.MustCompile(`'| '?-(address|namespace|mount)=\S+`)
	advice = anyOf(
		`vault (read|list) \S+`,
		`apikeys (why|watch|keys|doctor|handover|incident)( [^&;|]*)?`,
		`vault write \S+/extend/\S+ version=\d+ overlap_period=\d+[hs]`,
		`vault write -force \S+/rotate/\S+`,
		`vault write -force \S+/webhooks/\S+/test`,
		`vault write \S+/webhooks/\S+ enabled=true`,
		`vault write \S+/roles/\S+ (disable_automated_rotation=false|rotation_period=\d+d( overlap_period=\d+d)?)`,
		`vault operator step-down`,
	)
	menu = anyOf(
		`vault write -force \S+/promote/\S+`,
		`vault write \S+/(retire|rollback)/\S+ version=\d+`,
		`vault write \S+/keys/\S+ enabled=false`,
	)
)

func anyOf(patterns ...string) *regexp.Regexp {
	return regexp.MustCompile("^(" + strings.Join(patterns, "|") + ")$")
}

// Allowed reports whether a command may be given as advice. No command at all is allowed, too.
func Allowed(command string) bool {
	return command == "" || advice.MatchString(server.ReplaceAllString(command, ""))
}

// AllowedInMenu reports whether a command may be offered in the menu of a key, which is no advice.
func AllowedInMenu(command string) bool {
	return Allowed(command) || menu.MatchString(server.ReplaceAllString(command, ""))
}
