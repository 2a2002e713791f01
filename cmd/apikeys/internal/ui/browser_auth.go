// SPDX-License-Identifier: MPL-2.0

package ui

import (
	"crypto/rand"
	"crypto/sha256"
	"sync"
	"time"
)

// linkLife is how long a link works if nobody opens it.
const linkLife = time.Minute

// browserAuth decides who may use the page: a browser that has opened a valid link gets a session.
// It stores only hashes, so that the time of a look-up does not show how much of a secret
// was right.
type browserAuth struct {
	mu sync.Mutex
	// links has the links that were not used yet, with the time until which they work.
	links map[[sha256.Size]byte]time.Time
	// sessions has the sessions. They last as long as the program.
	sessions map[[sha256.Size]byte]bool
}

func newBrowserAuth() *browserAuth {
	return &browserAuth{links: map[[sha256.Size]byte]time.Time{}, sessions: map[[sha256.Size]byte]bool{}}
}

// newLink returns the secret of a new link.
func (d *browserAuth) newLink(now time.Time) string {
	d.mu.Lock()
	defer d.mu.Unlock()
	secret := rand.Text()
	d.links[sha256.Sum256([]byte(secret))] = now.Add(linkLife)
	return secret
}

// redeemLink exchanges the secret of a link for a session. It returns false if the link was used
// before, is too old, or never existed.
func (d *browserAuth) redeemLink(link string, now time.Time) (session string, ok bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	sum := sha256.Sum256([]byte(link))
	until, known := d.links[sum]
	delete(d.links, sum)
	if !known || !now.Before(until) {
		return "", false
	}
	session = rand.Text()
	d.sessions[sha256.Sum256([]byte(session))] = true
	return session, true
}

// valid reports whether session was made by redeemLink.
func (d *browserAuth) valid(session string) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.sessions[sha256.Sum256([]byte(session))]
}
