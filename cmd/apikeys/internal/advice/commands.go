// SPDX-License-Identifier: MPL-2.0

package advice

import (
	"strings"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/cmd/apikeys/internal/console"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/sdk/vaultclient"
)

// Commands writes commands that can be pasted into a POSIX shell. Text that people have
// typed, such as a name, is quoted, so that it is never more than an argument.
type Commands struct {
	// Mount is the path at which the engine is mounted.
	Mount string
	// AlwaysMount is set if the default of -mount may be another one than usual.
	AlwaysMount bool
	// Address and Namespace are the flags of this command, if it has any. Settings from the
	// environment are left out, because a pasted command finds them there too.
	Address, Namespace string
}

// Write returns a command that writes fields, each as name=value, to a path below the
// mount.
func (c Commands) Write(path string, fields ...string) string {
	args := append([]string{"vault", "write"}, c.server()...)
	if len(fields) == 0 {
		args = append(args, "-force")
	}
	return join(append(append(args, c.Mount+"/"+path), fields...))
}

// Read returns a command that reads a path below the mount.
func (c Commands) Read(path string) string {
	return join(append(append([]string{"vault", "read"}, c.server()...), c.Mount+"/"+path))
}

// List returns a command that lists a folder below the mount.
func (c Commands) List(folder string) string {
	return join(append(append([]string{"vault", "list"}, c.server()...), c.Mount+"/"+folder))
}

// Apikeys returns a command of this program.
func (c Commands) Apikeys(args ...string) string {
	all := append(append([]string{"apikeys"}, args...), c.server()...)
	if c.Mount != vaultclient.DefaultMount || c.AlwaysMount {
		all = append(all, "-mount="+c.Mount)
	}
	return join(all)
}

// StepDown returns the command that makes another node of Vault the leader. It works only in the root namespace.
func (c Commands) StepDown() string {
	c.Namespace = ""
	return join(append([]string{"vault", "operator", "step-down"}, c.server()...))
}

// server returns the flags for the address and the namespace.
func (c Commands) server() []string {
	var flags []string
	if c.Address != "" {
		flags = append(flags, "-address="+c.Address)
	}
	if c.Namespace != "" {
		flags = append(flags, "-namespace="+c.Namespace)
	}
	return flags
}

func join(args []string) string {
	quoted := make([]string, len(args))
	for i, arg := range args {
		quoted[i] = Quote(arg)
	}
	return strings.Join(quoted, " ")
}

// plain has the characters, besides letters and digits, that have no special meaning in a
// shell.
const plain = "_@%+=:,./-"

// Quote returns an argument as it must be written in a shell. It replaces control
// characters even within quotes, because a terminal acts on them before the shell reads the
// line.
func Quote(arg string) string {
	arg = console.Plain(arg)
	special := func(r rune) bool {
		return (r < 'a' || r > 'z') && (r < 'A' || r > 'Z') && (r < '0' || r > '9') && !strings.ContainsRune(plain, r)
	}
	if arg != "" && !strings.ContainsFunc(arg, special) {
		return arg
	}
	return "'" + strings.ReplaceAll(arg, "'", `'\''`) + "'"
}
