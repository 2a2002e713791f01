// SPDX-License-Identifier: MPL-2.0

package ui

import (
	"errors"
	"fmt"
	"strings"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/cmd/apikeys/internal/console"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/cmd/apikeys/internal/engine"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/sdk/vaultclient"
)

// problem is shown instead of something that cannot be shown. It says what is wrong and
// what to do.
type problem struct {
	Title, Text string
	// Command is a command that helps. It may be empty.
	Command string
}

// endedError means that the token has ended, and that there is no new one.
type endedError struct{ err error }

func (e *endedError) Error() string { return "the token has ended: " + e.err.Error() }
func (e *endedError) Unwrap() error { return e.err }

// explain returns what an error of a page means for the person who looks at it.
func (s *server) explain(err error, q *pageRequest) *problem {
	reason := console.Plain(engine.Reason(err))
	ended := (*endedError)(nil)
	isEnded := errors.As(err, &ended)
	switch {
	case isEnded && s.config.TokenVariable() != "":
		return &problem{Title: "Your token has ended",
			Text: fmt.Sprintf("It is set in %s. Stop this command with Ctrl-C, set another token there, and start it again.", s.config.TokenVariable())}
	case isEnded:
		return &problem{Title: "Your token has ended", Text: "Log in again in a terminal. This page then uses the new token.", Command: "vault login"}
	case engine.IsForbidden(err):
		return &problem{Title: "Your token may not read this",
			Text: "Vault says: " + reason + ". These pages need the example policy viewer. Ask your Vault administrator for it, and log in again. " +
				"If the engine is not at " + s.commands.Mount + "/, start this command again with its path as -mount.", Command: "vault login"}
	case engine.IsUnmounted(err):
		return &problem{Title: "There is no engine at " + s.commands.Mount + "/",
			Text: "Start this command again with the -mount at which it is enabled. This lists them. If it has this one, its plugin could not start on the leader: " +
				"copy the plugin's file to each node, and then make another one the leader with vault operator step-down.", Command: "vault secrets list"}
	case engine.IsOlder(err):
		return &problem{Title: "The plugin on the server is too old for this page", Text: "It does not have the data."}
	case engine.IsMissing(err) && q.Name != "":
		return &problem{Title: "There is no " + q.Page + " " + q.Name, Text: "It was deleted, or has a different name. Search for a part of the name."}
	case strings.Contains(reason, "Vault is sealed"):
		return &problem{
			Title: "Vault is sealed",
			Text:  "All requests fail until it is unsealed. Gateways still accept known keys for a while.",
		}
	case engine.NeedsVault(err):
		return &problem{Title: "This needs a Vault server", Text: "The answer was: " + reason + ". For that engine, start this command again with its path as -mount."}
	case vaultclient.IsUnavailable(err):
		return &problem{
			Title:   "Vault does not answer",
			Text:    "The request failed: " + reason + ". No data is lost: try again when Vault is available.",
			Command: "vault status",
		}
	}
	return &problem{Title: "This cannot be shown", Text: reason}
}

// unread returns the text for a part of a page that could not be read, or that the token
// may not read. It is empty if there is no error.
func unread(err error, what string) string {
	switch {
	case err == nil:
		return ""
	case engine.IsForbidden(err):
		return "Your token may not read " + what + "."
	}
	return "It could not be read: " + console.Plain(engine.Reason(err)) + "."
}
