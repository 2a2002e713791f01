// SPDX-License-Identifier: MPL-2.0

package gateway

import (
	"context"
	"crypto/sha256"
	"fmt"
	"log/slog"
	"maps"
	"reflect"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/cmd/apikeys/internal/handover"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/sdk/verifier"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/sdk/verifier/verifierhttp"
)

// watchInterval is how often the files of the configuration, and those that they name,
// are read to see whether they have changed. A change is applied when two reads in a
// row have seen it.
const watchInterval = time.Second

// Gateway has a verifier for each Vault, and the listeners that use them.
type Gateway struct {
	log    *slog.Logger
	access *slog.Logger
	clock  timeOf

	static   Static
	policy   atomic.Pointer[policy]
	vaults   *vaults
	verifier verifierhttp.Verifier
	addUses  func(keyID string, version int, source string, n uint64)
	health   func() verifier.Health
	run      func(context.Context) error // runs the verifiers
	close    func(context.Context) error // closes the verifiers
	client   func(context.Context) error // keeps the clients logged in to Vault

	metrics  *metrics
	draining atomic.Bool
	// customers answers the requests of customers.
	customers handover.Vault
	// outdated means that the files cannot be used, and that an older configuration is
	// in force.
	outdated atomic.Bool

	reloading   sync.Mutex
	paths       []string
	dev         *Dev   // nil except in `apikeys dev`
	seen, acted string // the result of lookOf when the files were last read, and at the last reload
}

// New returns a gateway with the configuration in paths. It does no network I/O.
func New(paths []string, logs *Logs) (*Gateway, error) { return open(paths, logs, nil) }

// open is New. dev is nil except in `apikeys dev`.
func open(paths []string, logs *Logs, dev *Dev) (*Gateway, error) {
	config, sources, err := load(paths...)
	if err != nil {
		return nil, err
	}
	dev.apply(&config)
	read, err := readFiles(sources, config.Static.Listeners)
	if err != nil {
		return nil, err
	}
	g, err := newGateway(config, read, logs)
	if err != nil {
		return nil, err
	}
	g.paths, g.dev = paths, dev
	g.acted = lookOf(read, nil)
	if err := g.connect(); err != nil {
		return nil, err
	}
	return g, nil
}

// Validate returns an error if the configuration in paths, or a file that it names,
// cannot be used. It neither connects to Vault nor listens on any address.
func Validate(paths []string) error {
	config, sources, err := load(paths...)
	if err != nil {
		return err
	}
	read, err := readFiles(sources, config.Static.Listeners)
	if err != nil {
		return err
	}
	_, err = read.parse(config.Static.Listeners)
	return err
}

// newGateway returns a gateway without a verifier.
func newGateway(config Config, read files, logs *Logs) (*Gateway, error) {
	served, err := read.parse(config.Static.Listeners)
	if err != nil {
		return nil, err
	}
	g := &Gateway{log: logs.events, access: logs.requests, clock: time.Now, static: config.Static, vaults: &vaults{}, metrics: newMetrics(logs)}
	g.policy.Store(newPolicy(config.Policy, served))
	g.metrics.reloaded(g.clock())
	return g, nil
}

// read reads all files of the configuration, and those that it names.
func (g *Gateway) read() (files, error) {
	config, err := readSources(g.paths)
	if err != nil {
		return files{}, err
	}
	return readFiles(config, g.static.Listeners)
}

// lookOf identifies the content of the files at one time: their hash, or the reason why
// they could not be read.
func lookOf(f files, err error) string {
	if err != nil {
		return err.Error()
	}
	h := sha256.New()
	for _, s := range f.config {
		_, _ = fmt.Fprintf(h, "%q %d\n%s", s.name, len(s.content), s.content) // a hash never fails
	}
	for _, name := range slices.Sorted(maps.Keys(f.named)) {
		_, _ = fmt.Fprintf(h, "%q %d\n%s", name, len(f.named[name]), f.named[name])
	}
	return string(h.Sum(nil))
}

// Reload reads the files again and applies the policy, the certificates and the public
// keys, all at once. If one of them cannot be used, everything stays as it was. This
// includes a configuration that has lost all its routes, and a file that has lost all
// of its own. The error says why; the log, the metrics and readiness show it too.
func (g *Gateway) Reload() error {
	g.reloading.Lock()
	defer g.reloading.Unlock()
	f, err := g.read()
	g.seen = lookOf(f, err)
	return g.reload(f, err)
}

// reloadIfChanged calls reload if the files differ from those of the last reload, and
// are the same as at the last look. So it waits for a file that is still being written,
// and for the key of a new certificate.
func (g *Gateway) reloadIfChanged() error {
	g.reloading.Lock()
	defer g.reloading.Unlock()
	f, err := g.read()
	now := lookOf(f, err)
	if now != g.seen || now == g.acted {
		g.seen = now
		return nil
	}
	return g.reload(f, err)
}

// reload applies f. It checks and prepares everything before any of it is in force.
func (g *Gateway) reload(f files, err error) error {
	g.acted = g.seen
	var config Config
	if err == nil {
		config, err = parse(f.config)
	}
	if err == nil {
		g.dev.apply(&config)
		err = keepsRoutes(g.policy.Load().Policy, config.Policy, f.config)
	}
	var served listenerFiles
	if err == nil {
		served, err = f.parse(g.static.Listeners)
	}
	g.outdated.Store(err != nil)
	if err != nil {
		g.metrics.reloadFailed()
		g.log.Error("the configuration cannot be used; the previous one still applies", "error", err)
		return err
	}
	if !reflect.DeepEqual(config.Static, g.static) {
		g.log.Warn("the configuration changed in settings that need a restart: vault, verifier, listeners, decision_timeout or the drain; until then, they keep their values")
	}
	g.policy.Store(newPolicy(config.Policy, served))
	g.metrics.reloaded(g.clock())
	g.log.Info("the configuration is reloaded", "routes", len(config.Policy.Routes))
	return nil
}

// keepsRoutes returns an error if next, which was read from sources, has no routes any
// more, or if one of its files has none any more, although now had some. A file that
// was emptied by mistake would otherwise open what its routes protect.
func keepsRoutes(now, next Policy, sources []source) error {
	if len(next.Routes) == 0 && len(now.Routes) > 0 {
		return fmt.Errorf("there are no routes any more, so every valid key would be accepted for every request; there were %d before: restart the gateway if this is intended",
			len(now.Routes))
	}
	for _, s := range sources {
		if slices.Contains(now.RouteFiles, s.name) && !slices.Contains(next.RouteFiles, s.name) {
			return fmt.Errorf("%s has no routes any more, so other routes would apply to the same requests: delete the file, or restart the gateway if this is intended", s.name)
		}
	}
	return nil
}
