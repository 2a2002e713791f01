// SPDX-License-Identifier: MPL-2.0

// Package operator has the commands of apikeys for the people who run keys. They show which
// keys need attention and why a client is refused, and help with leaks and imports.
//
// Each command is a value of Command, in a file of its own. It talks to the engine through
// package engine and to the user through package console. It has no rules about keys: these
// are in the engine.
package operator

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/signal"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/hashicorp/go-secure-stdlib/parseutil"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/cmd/apikeys/internal/advice"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/cmd/apikeys/internal/console"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/cmd/apikeys/internal/engine"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/internal/phrase"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/sdk/vaultclient"
)

// The exit codes of commands.
const (
	exitOK     = 0
	exitUsage  = 1
	exitFailed = 2
	// exitNeeds is the exit code of doctor if something needs attention.
	exitNeeds = 3
)

// Streams are the standard streams of the process.
type Streams struct {
	In       io.Reader
	Out, Err io.Writer
}

// Command is one command. It implements cli.Command.
type Command struct {
	Streams
	name, synopsis string
	// usage is what follows the name of the command, empty if it takes no arguments. text is the rest
	// of its help up to the options.
	usage, text string
	// options defines the flags of the command, with their help. It may be nil.
	options func(flags *flag.FlagSet)
	// formats are the values of -format, the default first. Nil means commonFormats.
	formats []string
	// reads means that the command changes nothing. Its errors say so. local means that it needs no
	// Vault: its session has only a Console.
	reads, local bool
	// arguments and values are what a shell suggests for the arguments, and for the values
	// of flags.
	arguments suggestion
	values    map[string]suggestion
	run       func(ctx context.Context, s *session, args []string) error
}

// session is one run of a command.
type session struct {
	*console.Console
	engine *engine.Client
	// config has the settings of the client for the engine.
	config vaultclient.Config
	// commands writes the commands that are shown as a next step.
	commands advice.Commands
}

// advisor returns the Advisor for doctor and why.
func (s *session) advisor() *advice.Advisor {
	return &advice.Advisor{Engine: s.engine, Commands: s.commands, Now: s.Now}
}

// plural returns a number with its noun.
var plural = phrase.Plural[int]

// usageError means that the command was typed wrongly.
type usageError struct{ text string }

func (e *usageError) Error() string { return e.text }

func wrong(format string, args ...any) error { return &usageError{fmt.Sprintf(format, args...)} }

// exit ends a command that has printed everything, with this exit code.
type exit int

func (e exit) Error() string { return fmt.Sprintf("exit status %d", int(e)) }

// errNeeds ends a command that has found and printed something that needs somebody.
const errNeeds = exit(exitNeeds)

// commonFormats are the formats of most commands.
var commonFormats = []string{console.Table, console.JSON, console.YAML}

// noFormats is for a command that prints nothing in a format. It accepts any -format,
// because scripts pass the same flags to all commands, but does not show the flag in its
// help.
var noFormats = []string{}

// Synopsis implements cli.Command.
func (c *Command) Synopsis() string { return c.synopsis }

// Help implements cli.Command.
func (c *Command) Help() string {
	common := flag.NewFlagSet("", flag.ContinueOnError)
	c.common(common)
	usage, options := "\nUsage: apikeys "+c.name, helpOf(c.flags())+helpOf(common)
	if options != "" {
		usage, options = usage+" [options]", "\nCommand Options:\n"+options
	}
	return strings.TrimRight(usage+" "+c.usage, " ") + "\n\n" + strings.Trim(c.text, "\n") + "\n" + options
}

// helpOf returns the help of flags. Those without a text are left out.
func helpOf(flags *flag.FlagSet) string {
	var b strings.Builder
	flags.VisitAll(func(f *flag.Flag) {
		kind, text := flag.UnquoteUsage(f)
		if kind == "value" { // a flag.Value of this package
			kind = "duration"
		}
		if kind != "" {
			kind = "=<" + kind + ">"
		}
		if text != "" {
			_, _ = fmt.Fprintf(&b, "\n  -%s%s\n      %s\n", f.Name, kind, strings.Join(console.Wrap(text, 74), "\n      "))
		}
	})
	return b.String()
}

// allFormats returns the values of -format, the default first.
func (c *Command) allFormats() []string {
	if c.formats == nil && !c.local {
		return commonFormats
	}
	return c.formats
}

// chooseFormat returns the format to print in: that of the flag, or else that of
// VAULT_FORMAT. If the command does not have this format, it returns an error that names
// where it came from. For console.Table a command prints its default format, even if that
// is not a table.
func (c *Command) chooseFormat(flag string) (string, error) {
	from, format := "-format", flag
	if flag == "" {
		from, format = "without -format, VAULT_FORMAT", strings.ToLower(os.Getenv("VAULT_FORMAT"))
		switch format { // Vault also knows these
		case "yml":
			format = "yaml"
		case "pretty", "raw":
			format = ""
		}
	}
	all := c.allFormats()
	switch {
	case format == "", len(all) == 0, format == all[0]:
		return console.Table, nil
	case format != console.Table && !slices.Contains(all, format):
		return console.Table, wrong("%s must be one of %s, got %q", from, strings.Join(all, ", "), format)
	}
	return format, nil
}

// flags returns the command's own flags.
func (c *Command) flags() *flag.FlagSet {
	flags := flag.NewFlagSet(c.name, flag.ContinueOnError)
	flags.SetOutput(io.Discard)
	if c.options != nil {
		c.options(flags)
	}
	return flags
}

// mountVariable is the environment variable with the default of -mount.
const mountVariable = "APIKEYS_MOUNT"

// common defines the flags that say which mount of which Vault to use, and how to print the output. A
// local command has none of them.
func (c *Command) common(flags *flag.FlagSet) (config *vaultclient.Config, format *string) {
	config, format = &vaultclient.Config{ShowReasons: true, Timeout: time.Minute}, new(string)
	if c.local {
		return config, format
	}
	formats, help := c.allFormats(), ""
	if last := len(formats) - 1; last > 0 {
		help = fmt.Sprintf("Print the output as %s or %s. The default is %s. It can also be set by the environment variable VAULT_FORMAT.",
			strings.Join(formats[:last], ", "), formats[last], formats[0])
	}
	flags.StringVar(&config.Address, "address", "", "Address of the Vault server. It can also be set by VAULT_ADDR. "+
		"Token and certificates are those of Vault's own command line: VAULT_TOKEN or your login, VAULT_CACERT and so on. "+
		"Without -address and VAULT_ADDR, OpenBao's variables, BAO_*, also apply.")
	flags.StringVar(format, "format", "", help)
	flags.StringVar(&config.Mount, "mount", cmp.Or(os.Getenv(mountVariable), vaultclient.DefaultMount),
		"Path of the engine. The default is apikeys. It can also be set by "+mountVariable+".")
	flags.StringVar(&config.Namespace, "namespace", "", "The namespace to use. It can also be set by VAULT_NAMESPACE.")
	return config, format
}

// Run implements cli.Command.
func (c *Command) Run(args []string) int {
	flags := c.flags()
	config, format := c.common(flags)
	ctx, cancel := signal.NotifyContext(context.Background(), syscall.SIGINT, syscall.SIGTERM)
	defer cancel()
	out := &console.Console{In: c.In, Out: c.Out, Err: c.Err, Format: console.Table, Now: time.Now, Stop: ctx.Done()}
	rest, err := parse(flags, args)
	if err == nil {
		out.Format, err = c.chooseFormat(*format)
	}
	if err == nil && c.usage == "" && len(rest) > 0 {
		err = wrong("too many arguments (expected 0, got %d)", len(rest))
	}
	if err == nil && c.local {
		err = c.run(ctx, &session{Console: out}, rest)
	}
	if err != nil || c.local {
		return c.end(out, err, nil)
	}
	where, err := findVault(config.Address)
	if err != nil {
		return c.end(out, err, nil)
	}
	client, err := vaultclient.New(*config)
	switch {
	case errors.Is(err, vaultclient.ErrNoToken):
		return c.end(out, wrong("you are not logged in to Vault: log in with `vault login`, or set VAULT_TOKEN"), nil)
	case err != nil:
		return c.end(out, &usageError{err.Error()}, nil)
	}
	commands := advice.Commands{Mount: client.Mount(), Address: config.Address, Namespace: config.Namespace, AlwaysMount: os.Getenv(mountVariable) != ""}
	if !c.reads {
		signal.Ignore(syscall.SIGPIPE) // finish the change even if nobody reads the output any more
	}
	err = c.run(ctx, &session{Console: out, engine: engine.New(engine.Guard(client)), config: *config, commands: commands}, rest)
	lost := out.Broken()
	switch {
	case err != nil && !errors.Is(err, errNeeds):
	case c.reads && lost != nil:
		err = fmt.Errorf("the response is incomplete: %w", lost)
	case !c.reads && (lost != nil || !out.HasReader()):
		out.Note("The output was cut off by its reader. The command itself has completed.")
	}
	return c.end(out, err, &circumstances{
		flags: flags, server: client.Address(), addressFrom: where, tokenFrom: config.TokenVariable(),
		mount: client.Mount(), commands: commands, interrupted: ctx.Err() != nil,
		mayLookUp:   func() bool { _, err := client.LookUpSelf(ctx); return !engine.IsForbidden(err) },
		otherMounts: func() []string { return otherMounts(ctx, *config, client.Mount()) },
	})
}

// parse parses flags before and after the arguments, and returns the arguments.
func parse(flags *flag.FlagSet, args []string) (rest []string, err error) {
	for {
		if err := flags.Parse(args); err != nil {
			return nil, &usageError{err.Error()}
		}
		if flags.NArg() == 0 {
			return rest, nil
		}
		rest, args = append(rest, flags.Arg(0)), flags.Args()[1:]
	}
}

// oneArgument returns the only argument, or an error that says what was expected.
func oneArgument(args []string, what string) (string, error) {
	if len(args) != 1 || args[0] == "" {
		return "", wrong("expected %s, got %d arguments", what, len(args))
	}
	return args[0], nil
}

// duration is the value of a flag such as 90d.
type duration struct {
	time.Duration
	set bool
}

func (d *duration) String() string { return d.Duration.String() }

// Set implements flag.Value.
func (d *duration) Set(s string) error {
	parsed, err := parseutil.ParseDurationSecond(s)
	if err != nil || parsed < 0 {
		return errors.New(`must be a duration such as "90d" or "24h"`)
	}
	d.Duration, d.set = parsed, true
	return nil
}

// age is a duration of which a bare number is mostly meant in days, and would be taken for seconds.
type age struct{ duration }

// Set implements flag.Value.
func (a *age) Set(s string) error {
	if n, err := strconv.Atoi(s); err == nil && n < int(24*time.Hour/time.Second) {
		return fmt.Errorf("must have a unit, such as %dd", max(n, 1))
	}
	return a.duration.Set(s)
}

// Commands returns all commands by name.
func Commands(s Streams) map[string]*Command {
	all := map[string]*Command{}
	for _, c := range []*Command{
		keysCommand(), whyCommand(), doctorCommand(),
		incidentOpenCommand(), incidentShowCommand(), incidentNoteCommand(), incidentCloseCommand(),
		handoverCommand(), importCommand(), exportCommand(), restoreCommand(), reportCommand(), watchCommand(), uiCommand(),
		gatewayCommand(), devCommand(), versionCommand(),
	} {
		c.Streams = s
		all[c.name] = c
	}
	return all
}
