// SPDX-License-Identifier: MPL-2.0

package gateway

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/sdk/record"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/sdk/verifier/verifierhttp"
)

// Config is a configuration that was checked.
type Config struct {
	Static Static
	Policy Policy
}

// Static has the settings that need a restart to change.
type Static struct {
	Vaults    []Vault
	Listeners []Listener
	// DecisionTimeout bounds the time for the decision about a request.
	DecisionTimeout time.Duration
	// DrainDelay is how long requests are still accepted after SIGTERM, while readiness
	// already fails. DrainTimeout bounds the time for those that are then under way.
	DrainDelay, DrainTimeout time.Duration
}

const (
	defaultDrainTimeout    = 20 * time.Second
	defaultDecisionTimeout = 5 * time.Second
)

// Policy has the settings that a reload replaces.
type Policy struct {
	// Proxies are the addresses of the proxies that may ask.
	Proxies proxies
	// Places say where requests present their key.
	Places verifierhttp.Places
	// Realm is the name of what the keys are for, in WWW-Authenticate.
	Realm string
	// Hide removes the key from the request that the upstream gets, if the protocol
	// lets the gateway do that.
	Hide   bool
	Routes table
	// RouteFiles are the names of the files that have routes.
	RouteFiles []string
	// AccessLog says which requests are logged.
	AccessLog AccessLog
	// Identity says what upstreams are told about the key.
	Identity Identity
	// Origins are the origins whose pages may use the API in a browser.
	Origins origins
	// DeprecationLink is the page that clients with a retiring version are pointed to.
	DeprecationLink string
}

// AccessLog says which requests are logged.
type AccessLog string

// The kinds of access logs.
const (
	LogOff     AccessLog = "off"
	LogRefused AccessLog = "refused"
	LogAll     AccessLog = "all"
)

// build checks the file and returns it as a Config. Its error names every fault.
func (f *file) build() (Config, error) {
	var faults []error
	fault := func(format string, args ...any) { faults = append(faults, fmt.Errorf(format, args...)) }
	c := Config{
		Static: Static{
			DrainDelay:   f.duration(fault, "drain_delay", f.DrainDelay, 0, 0, time.Hour),
			DrainTimeout: f.duration(fault, "drain_timeout", f.DrainTimeout, defaultDrainTimeout, time.Second, time.Hour),
			// To 20s: the answer is written within writeTimeout.
			DecisionTimeout: f.duration(fault, "decision_timeout", f.DecisionTimeout, defaultDecisionTimeout, 100*time.Millisecond, 20*time.Second),
		},
		Policy: Policy{AccessLog: LogRefused, Places: verifierhttp.DefaultPlaces(), Identity: Identity{MaxBytes: defaultIdentityBytes}},
	}
	f.buildVaults(fault, &c.Static)
	f.buildListeners(fault, &c.Static)
	f.buildProxies(fault, &c.Policy)
	f.buildKey(fault, &c.Policy)
	f.buildIdentity(fault, &c.Policy)
	f.buildOrigins(fault, &c.Policy)
	f.buildRoutes(fault, &c.Policy)
	if f.AccessLog != nil {
		c.Policy.AccessLog = AccessLog(*f.AccessLog)
		if kinds := []AccessLog{LogOff, LogRefused, LogAll}; !slices.Contains(kinds, c.Policy.AccessLog) {
			fault("access_log must be off, refused or all, got %q", *f.AccessLog)
		}
	}
	if link := valueOf(f.DeprecationLink); link != "" {
		if strings.ContainsFunc(link, func(r rune) bool { return r <= ' ' || r >= 0x7f || r == '<' || r == '>' || r == '"' }) {
			fault("deprecation_link must be a URL in ASCII, got %q", link)
		}
		c.Policy.DeprecationLink = link
	}
	return c, errors.Join(faults...)
}

// loopback are the proxies that are trusted if the file names none.
var loopback = []string{"127.0.0.1/32", "::1/128"}

func (f *file) buildProxies(fault faultFunc, p *Policy) {
	ranges := loopback
	if f.TrustedProxies != nil {
		ranges = *f.TrustedProxies
	}
	for _, s := range ranges {
		r, err := record.ParseRange(s)
		if err != nil {
			fault("trusted_proxies must be addresses or ranges in CIDR notation, got %q", s)
			continue
		}
		p.Proxies = append(p.Proxies, r.Masked())
	}
}

func (f *file) buildKey(fault faultFunc, p *Policy) {
	b := f.Key
	if b == nil {
		return
	}
	p.Hide = valueOf(b.Hide)
	p.Realm = valueOf(b.Realm)
	if err := verifierhttp.CheckRealm(p.Realm); err != nil {
		fault("key: %w", err)
	}
	if b.Headers == nil && b.Schemes == nil && b.Query == nil {
		return
	}
	var headers []string // nil for the default
	if b.Headers != nil {
		headers = append([]string{}, *b.Headers...)
	}
	places, err := verifierhttp.PlacesOf(headers, valueOf(b.Schemes), valueOf(b.Query))
	if err != nil {
		fault("key: %w", err)
	}
	p.Places = places
}

func isWord(s string, most int, others string) bool {
	return s != "" && len(s) <= most && !strings.ContainsFunc(s, func(r rune) bool {
		return (r < '0' || r > '9') && (r < 'A' || r > 'Z') && (r < 'a' || r > 'z') && !strings.ContainsRune(others, r)
	})
}

func isName(s string) bool  { return isWord(s, 128, "_.-") && isWord(s[:1], 1, "") }
func isScope(s string) bool { return isWord(s, 128, "_.:/-") }
