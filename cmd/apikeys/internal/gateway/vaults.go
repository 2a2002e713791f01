// SPDX-License-Identifier: MPL-2.0

package gateway

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/cmd/apikeys/internal/githubleaks"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/cmd/apikeys/internal/handover"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/sdk/vaultclient"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/sdk/verifier"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/sdk/verifier/verifierprom"
)

// vault is the connection to one mount of the engine.
type vault struct {
	label    string
	verifier *verifier.Verifier
	// logIn keeps the client logged in.
	logIn     func(context.Context) error
	customers handover.Vault
	leaks     *githubleaks.Mount
}

// vaults has the Vaults of a gateway, and finds that of a key.
type vaults struct {
	*verifier.Router
	all []*vault
}

// connect gives the gateway its Vaults. It does no network I/O.
func (g *Gateway) connect() error {
	vs, byPrefix := &vaults{}, map[string]*verifier.Verifier{}
	for _, settings := range g.static.Vaults {
		v, err := newVault(settings, g.log, g.metrics.registry)
		if err != nil {
			return labelled(settings.Label, err)
		}
		vs.all = append(vs.all, v)
		if len(settings.Prefixes) == 0 {
			byPrefix[""] = v.verifier
		}
		for _, prefix := range settings.Prefixes {
			byPrefix[prefix] = v.verifier
		}
	}
	var err error
	if vs.Router, err = verifier.ByPrefix(byPrefix); err != nil {
		return fmt.Errorf("vault: %w", err)
	}
	g.vaults, g.verifier, g.addUses, g.customers, g.health = vs, vs, vs.AddUses, vs, vs.health
	if only := vs.all[0]; len(vs.all) == 1 {
		g.addUses, g.customers = only.verifier.AddUses, only.customers
	}
	g.client = func(ctx context.Context) error { return vs.each(func(v *vault) error { return v.logIn(ctx) }) }
	g.run = func(ctx context.Context) error { return vs.each(func(v *vault) error { return v.verifier.Run(ctx) }) }
	g.close = func(ctx context.Context) error { return vs.each(func(v *vault) error { return v.verifier.Close(ctx) }) }
	return nil
}

func newVault(settings Vault, log *slog.Logger, metrics prometheus.Registerer) (*vault, error) {
	if settings.Label != "" {
		log, metrics = log.With("vault", settings.Label), prometheus.WrapRegistererWith(prometheus.Labels{"vault": settings.Label}, metrics)
	}
	settings.Client.Logger = log
	client, err := vaultclient.New(settings.Client)
	if err != nil {
		return nil, fmt.Errorf("vault: %w", err)
	}
	// Reporting a leaked key needs no token, so the gateway's own is not sent. The engine
	// answers a report after a second, or later if it replaces many keys.
	settings.Client.Auth, settings.Client.Timeout = vaultclient.Anonymous{}, githubleaks.Patience
	reports, err := vaultclient.New(settings.Client)
	if err != nil {
		return nil, fmt.Errorf("vault: %w", err)
	}
	settings.Verifier.Vault, settings.Verifier.Logger = client, log
	v, err := verifier.New(settings.Verifier)
	if err != nil {
		return nil, fmt.Errorf("verifier: %w", err)
	}
	metrics.MustRegister(verifierprom.NewCollector(v))
	return &vault{
		label: settings.Label, verifier: v, logIn: client.Run, customers: anyRelease{client},
		leaks: &githubleaks.Mount{Records: verifier.OnVault(client), Reports: reports},
	}, nil
}

// labelled adds the label of a Vault to an error, if there are both.
func labelled(label string, err error) error {
	if label == "" || err == nil {
		return err
	}
	return fmt.Errorf("vault %q: %w", label, err)
}

// of returns the Vault that a key belongs to, or nil.
func (vs *vaults) of(apiKey string) *vault {
	found := vs.For(apiKey)
	for _, v := range vs.all {
		if v.verifier == found {
			return v
		}
	}
	return nil
}

// toldOfLeak returns the Vaults that are told that a key has leaked: its own, or all if no prefix matches.
// Such a key may still be accepted by servers that ask its Vault directly.
func (vs *vaults) toldOfLeak(apiKey string) []*vault {
	if v := vs.of(apiKey); v != nil {
		return []*vault{v}
	}
	return vs.all
}

// leakMounts is toldOfLeak for messages of GitHub.
func (vs *vaults) leakMounts(apiKey string) (mounts []*githubleaks.Mount) {
	for _, v := range vs.toldOfLeak(apiKey) {
		mounts = append(mounts, v.leaks)
	}
	return mounts
}

// each calls do for all Vaults at the same time, so that none waits for another, and joins the errors.
func (vs *vaults) each(do func(*vault) error) error {
	errs := make([]error, len(vs.all))
	var group sync.WaitGroup
	for i, v := range vs.all {
		group.Go(func() { errs[i] = labelled(v.label, do(v)) })
	}
	group.Wait()
	return errors.Join(errs...)
}

// health returns what readiness shows of all Vaults together: ready if one is, the latest answer of a
// feed, and the sums of the keys.
func (vs *vaults) health() verifier.Health {
	sum := verifier.Health{FeedAge: -1}
	for _, v := range vs.all {
		h := v.verifier.Health()
		sum.Ready = sum.Ready || h.Ready
		sum.CachedKeys += h.CachedKeys
		sum.ConfirmedKeys += h.ConfirmedKeys
		if h.FeedAge >= 0 && (sum.FeedAge < 0 || h.FeedAge < sum.FeedAge) {
			sum.FeedAge = h.FeedAge
		}
	}
	return sum
}

// unusable returns the labels of the Vaults whose keys are not accepted now.
func (vs *vaults) unusable() (labels []string) {
	for _, v := range vs.all {
		if v.label != "" && !v.verifier.Health().Ready {
			labels = append(labels, v.label)
		}
	}
	return labels
}
