// SPDX-License-Identifier: MPL-2.0

package operator

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"log/slog"
	"net/netip"
	"os/exec"
	"slices"
	"strings"
	"syscall"

	"github.com/hashicorp/go-hclog"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/devserver"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/cmd/apikeys/internal/advice"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/cmd/apikeys/internal/engine"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/cmd/apikeys/internal/gateway"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/sdk/vaultclient"
)

// The example role. Its scopes are those that the documentation uses.
const (
	devRole    = "partner"
	devPrefix  = "tm_live"
	devOverlap = "10m"
	devScopes  = "orders:read,orders:write"
)

// devOptions are the flags of `apikeys dev`.
type devOptions struct {
	port     int
	listen   netip.Addr
	gateways []string
	keys     string
}

func devCommand() *Command {
	o := &devOptions{}
	return &Command{
		name: "dev", synopsis: "Runs the secrets engine without a Vault, to try it out", local: true,
		values: map[string]suggestion{"gateway": files, "import": files},
		text: `
  Runs the secrets engine in memory, at apikeys/ on 127.0.0.1, and prints how to
  use it. The vault and apikeys commands, curl, the SDKs and the gateway work with
  it as with a Vault server. Leases, response wrapping, policies, login methods and
  other engines are missing.

  Never use it in production: all keys are lost when it ends. Ctrl-C ends it.

      $ apikeys dev

  To test an API server, also run a gateway, with keys that your tests know:

      $ apikeys dev -gateway=gateway.hcl -import=keys.csv

  With either option, it creates the role partner, which has the scopes orders:read,
  orders:write and those of the gateway's routes.
`,
		options: func(flags *flag.FlagSet) {
			flags.IntVar(&o.port, "port", 0, "Port of the engine. The default is 8200, or a free one if that is in use.")
			flags.Func("listen", "IP `address` for the engine and all listeners of the gateway, such as 0.0.0.0 in a container. "+
				"The gateway then trusts every sender. The default is 127.0.0.1, and the addresses of the gateway's configuration.",
				func(text string) (err error) {
					if o.listen, err = netip.ParseAddr(text); err != nil {
						return errors.New("must be an IP address without a port, such as 0.0.0.0")
					}
					return nil
				})
			flags.Func("gateway", "Also run a gateway with this configuration `file`. Repeat it to merge several. "+
				"Its vault blocks and cache_file are ignored.",
				func(path string) error { o.gateways = append(o.gateways, path); return nil })
			flags.StringVar(&o.keys, "import", "", "Import the keys of this `file` into the role partner, as apikeys import does. "+
				"Columns that the gateway's identity block names become metadata.")
		},
		run: func(ctx context.Context, s *session, _ []string) error { return runDev(ctx, s, o) },
	}
}

// runDev runs the engine, and the gateway if there is one, until ctx ends.
func runDev(ctx context.Context, s *session, o *devOptions) error {
	srv, err := startEngine(context.WithoutCancel(ctx), s, o) // it outlives the gateway, which reports its last uses
	if err != nil {
		return err
	}
	defer srv.Close()
	s.config = vaultclient.Config{Address: srv.Addr, Mount: vaultclient.DefaultMount, Auth: vaultclient.Token(srv.Token)}
	var g *gateway.Gateway
	var scopes, metadata []string
	if len(o.gateways) > 0 {
		logs := gateway.OpenLogs(s.Out, s.Err, slog.LevelWarn)
		defer logs.Close()
		if g, err = gateway.NewDev(o.gateways, logs, gateway.Dev{Engine: s.config, Listen: o.listen}); err != nil {
			s.Note("The configuration cannot be used:\n%s", err)
			return exit(exitUsage)
		}
		scopes, metadata = g.Uses()
	}
	next := "Create a role and a key, and rotate the key:\n" + devCommands("acme", 0)
	if g != nil || o.keys != "" {
		if next, err = fillEngine(ctx, s, o.keys, scopes, metadata); err != nil {
			return err
		}
	}
	ready := func() {
		s.Say(`The API keys engine runs at apikeys/, without a Vault. All keys are lost when it ends.
%s
In another terminal:

    export VAULT_ADDR=%s
    export VAULT_TOKEN=%s

%s
Ctrl-C ends the engine.`, listenersOf(g), srv.Addr, srv.Token, next)
	}
	if g != nil {
		return g.Run(ctx, nil, ready)
	}
	ready()
	<-ctx.Done()
	return nil
}

func startEngine(ctx context.Context, s *session, o *devOptions) (*devserver.Server, error) {
	opts := devserver.Options{Listen: o.listen, Port: o.port, Logger: hclog.New(&hclog.LoggerOptions{Level: hclog.Warn, Output: s.Err})}
	if o.port == 0 {
		opts.Port = 8200
	}
	srv, err := devserver.Start(ctx, opts)
	if o.port == 0 && errors.Is(err, syscall.EADDRINUSE) {
		opts.Port = 0
		return devserver.Start(ctx, opts)
	}
	return srv, err
}

// fillEngine creates the example role, with these scopes too, and imports the keys of a file if one is named.
// It returns what to try next.
func fillEngine(ctx context.Context, s *session, file string, scopes, metadata []string) (next string, err error) {
	s.config.ShowReasons = true
	client, err := vaultclient.New(s.config)
	if err != nil {
		return "", err
	}
	s.engine, s.commands = engine.New(engine.Guard(client)), advice.Commands{Mount: client.Mount()}
	scopes = slices.Compact(slices.Sorted(slices.Values(append(scopes, strings.Split(devScopes, ",")...))))
	role := map[string]any{"prefix": devPrefix, "overlap_period": devOverlap, "scopes": scopes}
	if err := client.Write(ctx, "roles/"+devRole, role, nil); err != nil {
		return "", err
	}
	if file != "" {
		importer := importCommand()
		if err := importer.flags().Parse([]string{"-yes", "-role=" + devRole, "-metadata=" + strings.Join(metadata, ",")}); err != nil {
			return "", err
		}
		if err := importer.run(ctx, s, []string{file}); err != nil {
			return "", err
		}
		if names, _ := s.engine.NamesFrom(ctx, "keys", "", 1); len(names) > 0 { // without a name, the commands create a key
			return "Rotate a key:\n" + devCommands(names[0], 2), nil
		}
	}
	return "Create a key, and rotate it:\n" + devCommands("acme", 1), nil
}

// listenersOf returns a line for each listener of g, which may be nil.
func listenersOf(g *gateway.Gateway) string {
	if g == nil {
		return ""
	}
	var lines strings.Builder
	for _, l := range g.Listeners() {
		_, _ = fmt.Fprintf(&lines, "The gateway's %s listener is at %s.\n", l.Type, l.Address) // a builder never fails
	}
	return lines.String()
}

// devCommands returns the commands that create the role, create a key and rotate it, without those that are done.
// They are for the first program of these that there is: vault, bao, curl.
func devCommands(key string, done int) string {
	const curl = `curl -H "X-Vault-Token: $VAULT_TOKEN" "$VAULT_ADDR/v1/apikeys/`
	commands := []string{
		fmt.Sprintf(`%sroles/%s" -d '{"prefix": %q, "overlap_period": %q, "scopes": %q}'`, curl, devRole, devPrefix, devOverlap, devScopes),
		fmt.Sprintf(`%skeys/%s" -d '{"role": %q}'`, curl, key, devRole),
		fmt.Sprintf(`%srotate/%s" -d '{}'`, curl, key),
	}
	for _, name := range []string{"vault", "bao"} {
		if _, err := exec.LookPath(name); err == nil {
			commands = []string{
				fmt.Sprintf("%s write apikeys/roles/%s prefix=%s overlap_period=%s scopes=%s", name, devRole, devPrefix, devOverlap, devScopes),
				fmt.Sprintf("%s write apikeys/keys/%s role=%s", name, key, devRole),
				fmt.Sprintf("%s write -f apikeys/rotate/%s", name, key),
			}
			break
		}
	}
	return "\n    " + strings.Join(commands[done:], "\n    ") + "\n"
}
