// SPDX-License-Identifier: MPL-2.0

package backend

import (
	"net/http"
	"testing"
	"time"

	"github.com/hashicorp/vault/sdk/logical"
	"pgregory.net/rapid"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/clock"
)

// customer installs keys by hand, and knows only what the page and the mails have said.
type customer struct {
	*rapid.T
	m *mount
	// installed is the key in the customer's program. next is one from the page that is not installed yet,
	// and link that of the last mail, if it was not opened.
	installed, next, link string
	// by is when the customer has to act, zero for never.
	by time.Time
	// seen are all keys that people at the customer's have had, and ends the time from which each must be refused.
	seen []string
	ends map[string]time.Time
}

func (c *customer) told(end any) {
	if end == nil {
		return
	}
	if at := moment(c, end); c.by.IsZero() || at.Before(c.by) {
		c.by = at
	}
}

// mail sends a link, which replaces what the customer has got before.
func (c *customer) mail() {
	made := c.m.write("handover/acme", nil)
	c.link = text(c, made["code"])
	c.told(made[fieldExpireTime])
	c.told(made[fieldOverlapEnds])
}

func (c *customer) install() {
	if c.link != "" {
		c.next = text(c, c.m.write(claimPattern, object{"code": c.link})[fieldAPIKey])
	}
	if c.next != "" {
		c.installed, c.seen = c.next, append(c.seen, c.next)
	}
	c.next, c.link, c.by = "", "", time.Time{}
}

// replace presses the button on the page. A colleague may try the new key.
func (c *customer) replace() {
	a := c.m.held(rotateSelfPattern, c.installed, "192.0.2.7", "")
	if a.status != http.StatusOK {
		return
	}
	c.next = text(c, a.data[fieldAPIKey])
	c.seen = append(c.seen, c.next)
	c.told(a.data[fieldOverlapEnds])
	if rapid.IntRange(0, 3).Draw(c.T, "passes it on") == 0 {
		c.m.code(c.next)
		c.told(clock.Stamp(c.m.clock.Now().Add(time.Duration(number(c, a.data[fieldOverlapPeriod])) * time.Second)))
	}
}

// day lets a day pass. The provider sends a link if nobody has the current key, as a mailing for the role does.
func (c *customer) day() {
	c.m.tell()
	c.m.clock.Advance(time.Minute)
	c.m.tick()
	if active, _ := c.m.stored(c.m.keyID("acme")).Active(); !active.Collected() {
		c.mail()
	}
	if !c.by.IsZero() && c.by.Sub(c.m.clock.Now()) < 2*wholeDay {
		c.install()
	}
	if code := c.m.code(c.installed); code != "VALID" {
		c.Fatalf("at %s the customer is refused: %s", clock.Stamp(c.m.clock.Now()), code)
	}
	c.m.tell()
	c.m.clock.Advance(wholeDay)
	c.m.tick()
	for key, end := range c.ends {
		if c.m.clock.Now().After(end) {
			if delete(c.ends, key); c.m.code(key) == "VALID" {
				c.Fatalf("at %s a key from before the precaution is accepted", clock.Stamp(c.m.clock.Now()))
			}
		}
	}
}

// TestNoCustomerWhoFollowsThePageAndTheMailsIsRefused also checks that a rotation of the role ends all keys that
// anybody has had before it.
func TestNoCustomerWhoFollowsThePageAndTheMailsIsRefused(t *testing.T) {
	t.Parallel()
	rapid.Check(t, func(r *rapid.T) {
		m := newMount(r)
		m.selfRole(object{fieldOverlapPeriod: "4d", fieldRotationPeriod: "10d"})
		c := &customer{T: r, m: m, installed: m.key("acme", nil), ends: map[string]time.Time{}}
		c.seen = []string{c.installed}
		m.code(c.installed)
		does := func(path string, data object) bool {
			return m.request(logical.UpdateOperation, path, data).status == http.StatusOK
		}
		for range 25 {
			switch rapid.SampledFrom([]string{"", "", "replace", "replace", "install", "rotate", "precaution", "rollback", "link", "revoke"}).Draw(r, "event") {
			case "replace":
				c.replace()
			case "install":
				c.install()
			case "rotate":
				does("rotate/acme", nil)
			case "precaution":
				m.write("roles/r/rotate", nil)
				if m.tick(); number(r, m.read("roles/r/rotate")["rotated"]) == 1 {
					for _, key := range c.seen {
						c.ends[key] = m.clock.Now().Add(4 * wholeDay)
					}
				}
			case "rollback":
				if does("rollback/acme", nil) {
					clear(c.ends)
					c.mail()
				}
			case "link":
				c.mail()
			case "revoke":
				m.write("revoke/acme", object{fieldVersion: m.read("keys/acme")["current_version"], fieldRotate: true})
				c.mail()
				c.install()
			}
			c.day()
		}
	})
}
