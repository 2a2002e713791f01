// SPDX-License-Identifier: MPL-2.0

package operator

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"regexp"
	"strings"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/cmd/apikeys/internal/advice"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/cmd/apikeys/internal/console"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/cmd/apikeys/internal/engine"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/sdk/vaultclient"
)

// circumstances has facts about a command that help to explain its error.
type circumstances struct {
	flags         *flag.FlagSet
	server, mount string
	commands      advice.Commands
	// addressFrom is the flag or variable with the address of the server, empty if that is
	// the default.
	addressFrom string
	// tokenFrom is the variable with the token, empty if that is from a login.
	tokenFrom string
	// otherMounts returns the engines to which the token has access instead of mount.
	otherMounts func() []string
	// mayLookUp reports false if Vault refuses to tell the token about itself.
	mayLookUp func() bool
	// interrupted means that the person has pressed Ctrl-C.
	interrupted bool
}

// unsureError is the error of a request that Vault may have carried out nevertheless.
type unsureError struct {
	err error
	// next says how to find out whether it has.
	next string
}

func (e *unsureError) Error() string { return e.err.Error() }
func (e *unsureError) Unwrap() error { return e.err }

// unsure adds next to the error of a request that changes something, if it is not known
// whether Vault has carried it out. next says how to find out.
func unsure(err error, next string, args ...any) error {
	if errors.Is(err, context.Canceled) || vaultclient.IsUnavailable(err) {
		return &unsureError{err, fmt.Sprintf(next, args...)}
	}
	return err
}

// end prints why a command ends, and returns its exit code. in is nil if the command has
// not begun, or needs no Vault.
func (c *Command) end(out *console.Console, err error, in *circumstances) int {
	var usage *usageError
	var code exit
	switch {
	case err == nil:
		return exitOK
	case errors.As(err, &code):
		return int(code)
	case errors.As(err, &usage):
		out.Note("%s", console.Plain(err.Error()))
		out.Note("See apikeys %s -h", c.name)
		return exitUsage
	case in == nil:
		out.Note("Error: %s", err)
		return exitFailed
	}
	for i, line := range c.fault(err, in) {
		if i == 0 {
			line = "Error: " + line
		}
		out.Note("%s", console.Plain(line))
	}
	return exitFailed
}

// fault returns lines that say what went wrong, what state that leaves, and what to do
// next.
func (c *Command) fault(err error, in *circumstances) []string {
	reason := engine.Reason(err)
	own := (*unsureError)(nil)
	after := ""
	switch {
	case errors.As(err, &own):
		after = own.next
	case c.reads:
		after = "Nothing was changed."
	}
	with := func(what string, next ...string) []string {
		if after != "" {
			next = append([]string{after}, next...)
		}
		return append([]string{what}, next...)
	}
	stepDown := "`" + in.commands.StepDown() + "`"
	switch {
	case errors.Is(err, errUnanswered):
		return with(fmt.Sprintf("interrupted: Vault at %s had not answered yet", in.server))
	case in.interrupted && errors.Is(err, context.Canceled):
		return with("interrupted")
	case in.interrupted:
		return with(reason)
	case engine.IsEnded(err):
		return in.tokenEnded()
	case engine.IsForbidden(err) && !in.mayLookUp(): // OpenBao says only "permission denied" about a token that has ended
		return append(append(in.tokenEnded(), said(err)...),
			"If it is still valid, its policy lacks `read` on auth/token/lookup-self, and this line:", "", "    "+engine.PolicyFor(in.mount, err))
	case engine.IsForbidden(err):
		if others := in.otherMounts(); len(others) > 0 {
			return []string{
				fmt.Sprintf("there is no API keys engine at %s/ to which your token has access", in.mount),
				"Give the path of the engine: -mount=" + strings.Join(others, " or -mount="),
			}
		}
		op, path := engine.RequestOf(err)
		policies := "policies operator.hcl and viewer.hcl, in"
		if strings.HasPrefix(path, in.mount+"/handover/") {
			policies = "policies handover.hcl and viewer.hcl, in" // handover.hcl gives access to each key, so no other policy includes it
		}
		lacks := fmt.Sprintf("Is -mount=%s right? `vault secrets list` has the paths. If it is, its policy lacks this line:", in.mount)
		return append([]string{fmt.Sprintf("your token may not %s %s", op, path)}, append(said(err),
			lacks, "", "    "+engine.PolicyFor(in.mount, err), "",
			"Ask your Vault administrator to add it, or log in with `vault login` as a user who has it.",
			"All that this command needs is in the example "+policies+" docs/policies of the project.")...)
	case engine.IsUnmounted(err):
		return []string{
			fmt.Sprintf("there is no API keys engine at %s/ of %s", in.mount, in.server), "Give its path with -mount; `vault secrets list` has it.",
			fmt.Sprintf("If that lists %s/, its plugin could not start on the leader, mostly because the plugin's file is missing there; Vault's log says why.", in.mount),
			"Copy the file to each node, and then make another one the leader: " + stepDown,
		}
	case engine.IsReadOnly(err):
		return with("the plugin cannot store anything, because it was started after Vault was unsealed", "A reload does not help. "+
			"If each node has the plugin's file, make another one the leader, or restart this one: "+stepDown)
	case strings.Contains(reason, "Vault is sealed"):
		return with("Vault is sealed, and all requests fail until it is unsealed",
			"`vault operator unseal` asks for an unseal key, and says how many are still missing.")
	case vaultclient.IsUnavailable(err):
		what, next := in.whereToAsk(err, reason)
		return with(fmt.Sprintf("Vault at %s %s: %s", in.server, what, reason), next)
	case reason == err.Error() && strings.HasPrefix(in.server, "http://") && engine.IsUnfit(err): // the answer is not Vault's
		return with(fmt.Sprintf("%s does not answer as Vault does: %s", in.server, reason),
			"If that server has TLS, its address begins with https://. Give it by -address, or set VAULT_ADDR to it.")
	}
	return []string{inFlags(reason, in.flags)}
}

// tokenEnded returns the lines for a token that has ended.
func (in *circumstances) tokenEnded() []string {
	if in.tokenFrom != "" {
		return []string{
			"Vault does not know your token: it has ended, or was revoked",
			"It is the one of " + in.tokenFrom + ". Set another one there; or unset it, and log in with `vault login`.",
		}
	}
	return []string{"your login to Vault has ended", "Log in again with `vault login`, and run the command once more."}
}

// inFlags replaces the names of fields in a text of the engine by those of flags, if the
// command has such flags: force=true becomes -force.
func inFlags(text string, flags *flag.FlagSet) string {
	flags.VisitAll(func(f *flag.Flag) {
		field := regexp.QuoteMeta(strings.ReplaceAll(f.Name, "-", "_"))
		text = regexp.MustCompile(`\b`+field+`=true\b`).ReplaceAllLiteralString(text, "-"+f.Name)
		text = regexp.MustCompile(`(^|[ (])`+field+`=`).ReplaceAllString(text, "${1}-"+f.Name+"=")
		text = regexp.MustCompile(`(^|[;:] )`+field+`( is| are| must| and |,)`).ReplaceAllString(text, "${1}-"+f.Name+"${2}")
	})
	return text
}

// said returns what a command has added to an error of Vault, such as what was done before
// it, as a line. It returns nothing if there is none.
func said(err error) []string {
	var answer *vaultclient.StatusError
	if errors.As(err, &answer) {
		if _, after, ok := strings.Cut(err.Error(), answer.Error()); ok && len(after) > len("; ") {
			return []string{strings.TrimLeft(after, ".;:, ")}
		}
	}
	return nil
}
