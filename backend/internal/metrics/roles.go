// SPDX-License-Identifier: MPL-2.0

package metrics

import (
	"maps"
	"slices"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/keyring"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/sdk/record"
)

const (
	// MaxRoles bounds the roles with series of their own since the start; all others share
	// OtherRole. A role has 17 series.
	MaxRoles = 1000
	// OtherRole is the label that all further roles share. A role of that name is counted
	// there, too.
	OtherRole = "other"
)

const codeCount = 10

// codes are the verdicts of a verification.
var codes = [codeCount]record.Code{
	record.CodeValid, record.CodeMalformed, record.CodeNotFound, record.CodeCompromised, record.CodeRevoked,
	record.CodeDisabled, record.CodeRetired, record.CodeExpired, record.CodeForbiddenSource, record.CodeInsufficientScope,
}

// roleCounters are the counters of one role. They are kept so that each is looked up only once.
type roleCounters struct {
	// verified has nil for codes that are counted in Metrics.unknown.
	verified [codeCount]prometheus.Counter
	// reported has nil for codes other than those of ended versions.
	reported [codeCount]prometheus.Counter
	rotated  [triggerCount]prometheus.Counter
	expiring prometheus.Counter
}

// Count adds n to a counter of what requests have found. counter is its name without apikeys_ and
// _total, and result its other label beside the role, which is empty where no key is known. Count
// allocates nothing for the verifications of a known role.
func (m *Metrics) Count(counter, role, result string, n int) {
	switch counter {
	case "syncs":
		m.syncs.WithLabelValues(result).Add(float64(n))
		return
	case "lookups":
		m.lookups.WithLabelValues(result).Add(float64(n))
		return
	}
	i := slices.Index(codes[:], record.Code(result))
	if i < 0 {
		return
	}
	c := m.unknown[i] // these codes are counted without a role
	if counter == "reported_refusals" {
		c = m.role(role).reported[i]
	} else if c == nil {
		c = m.role(role).verified[i]
	}
	if c != nil {
		c.Add(float64(n))
	}
}

// role returns the counters of a role, and adds them if they are missing.
func (m *Metrics) role(name string) *roleCounters {
	if c, ok := (*m.roles.Load())[name]; ok {
		return c
	}
	return m.addRole(name)
}

func (m *Metrics) addRole(name string) *roleCounters {
	m.rolesMu.Lock()
	defer m.rolesMu.Unlock()
	known := *m.roles.Load()
	if c, ok := known[name]; ok {
		return c
	}
	if len(known) >= MaxRoles {
		name = OtherRole
		if c, ok := known[name]; ok {
			return c
		}
	}
	c := &roleCounters{expiring: m.expiring.WithLabelValues(name)}
	for i, code := range codes {
		if m.unknown[i] == nil {
			c.verified[i] = m.verifications.WithLabelValues(name, string(code))
		}
		if keyring.IsEndCode(code) {
			c.reported[i] = m.reported.WithLabelValues(name, string(code))
		}
	}
	for i, trigger := range triggers {
		c.rotated[i] = m.rotations.WithLabelValues(name, trigger)
	}
	next := maps.Clone(known)
	next[name] = c
	m.roles.Store(&next)
	return c
}
