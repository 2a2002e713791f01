// SPDX-License-Identifier: MPL-2.0

package consumer

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"time"
)

// refusedExchange is how long an exchange that was refused is not tried again, if there is no
// ReplaceEvery and the key does not end before.
const refusedExchange = 4 * time.Hour

// exchange is what a Claims knows of its stored key: whether it is time to exchange it for the next
// one. An exchange can be repeated, and brings the same key to all who share one. So a lost answer
// loses nothing, and programs need not agree about who begins.
type exchange struct {
	refused string    // the key that a server has refused last
	tried   string    // the last refused key whose previous one was tried
	ending  string    // a key that ends by an answer of the API
	ends    time.Time // when that is
	current bool      // whether that key has not been replaced yet, and ends for another reason

	failing string        // the held key when an exchange has failed last,
	failed  time.Time     // when that was,
	pause   time.Duration // and how long none is tried for that key after it

	unstored stored // a key that could not be stored, in use instead of the one in the file
	instead  string // the one in the file
}

// waits reports whether the last failure is too recent to try the held key again. If that key ends, it is
// tried once more when half of its time is over, and so on: its provider may allow it by then.
func (e *exchange) waits(held string, now time.Time) bool {
	if e.failing != held {
		return false
	}
	pause := e.pause
	if left := e.ends.Sub(e.failed); e.ending == held && left > 0 {
		pause = min(pause, left/2)
	}
	return now.Before(e.failed.Add(pause))
}

// refused stores the key that a server refuses.
func (c *Claims) refused(secret string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.exchange.refused = secret
}

// ending stores when a key ends, so that the next look exchanges it.
func (c *Claims) ending(secret string, ends time.Time) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.exchange.ending, c.exchange.ends, c.exchange.current = secret, ends, false
}

// Fetch returns the key in the file, or the next one if it is time for that. Without a file it
// returns no key, because only Redeem brings one: the last key could replace a newer one that is
// redeemed at the same time.
func (c *Claims) Fetch(ctx context.Context) (Fetched, error) {
	if c.store == "" {
		return Fetched{}, nil
	}
	file, err := c.kept()
	if err != nil {
		return Fetched{}, err
	}
	held, given := c.look(file)
	switch {
	case given != "":
		c.bring(held.key()) // requests need not wait for the rest
		held, err = c.next(ctx, file.APIKey, held, given)
	case held.APIKey != file.APIKey:
		held, err = c.save(file.APIKey, func() (stored, error) { return held, nil })
	}
	if err != nil {
		return Fetched{}, err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	return Fetched{Key: held.key(), Next: min(pollClaims, max(time.Second, time.Until(c.due(held))))}, nil
}

// look returns the key in use, and the one to exchange now, if there is one.
func (c *Claims) look(file stored) (held stored, given string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	e := &c.exchange
	if held = file; e.instead == file.APIKey {
		held = e.unstored
	}
	refused := e.refused
	e.refused = ""
	switch now := time.Now(); {
	case held.Address == "" && c.ReplaceEvery == 0, e.waits(held.APIKey, now): // codes bring the next key
	case refused == held.APIKey && held.Previous != "" && e.tried != held.APIKey:
		e.tried = held.APIKey
		return held, held.Previous
	case e.ending == held.APIKey && !e.current, !now.Before(c.due(held)):
		return held, held.APIKey
	}
	return held, ""
}

// due returns when a key is replaced because of its age, or because half of its time is over. The
// caller holds c.mu.
func (c *Claims) due(held stored) time.Time {
	const never = 100 * 365 * 24 * time.Hour
	since := time.Unix(held.Time, 0)
	due := time.Now().Add(never)
	if c.ReplaceEvery > 0 {
		due = since.Add(c.ReplaceEvery)
	}
	if half := since.Add(c.exchange.ends.Sub(since) / 2); c.exchange.ending == held.APIKey && half.Before(due) {
		due = half
	}
	return due
}

// next exchanges given, which is the held key or its previous one, and stores the new key. inFile is
// the key in the file.
func (c *Claims) next(ctx context.Context, inFile string, held stored, given string) (stored, error) {
	to, err := c.engineAt(held.Address)
	if to == nil && err == nil {
		err = fmt.Errorf("%s does not say where its API key is replaced: redeem a link, or set Claims.Client", shownFile(c.store))
	}
	if err != nil {
		return held, err
	}
	replaced := given != held.APIKey
	if !replaced {
		if replaced, err = c.wasReplaced(ctx, to, given); err == nil && !replaced && !c.isDue(held) {
			return held, nil
		}
	}
	obtain := func() (stored, error) {
		got, err := ask(ctx, to, "rotate-self", "api_key", given)
		previous := given
		if got.APIKey == held.APIKey {
			previous = held.Previous
		}
		return stored{answer: got, Time: time.Now().Unix(), Address: held.Address, Previous: previous, Messages: held.Messages}, err
	}
	var got stored
	switch {
	case err != nil:
	case !replaced:
		got, err = c.save(inFile, obtain)
	default:
		got, err = obtain()
	}
	switch {
	case err != nil:
		c.postpone(held.APIKey, err)
		if given != held.APIKey { // the refused key stays, as without a previous one
			return held, nil
		}
		return held, err
	case !replaced, got.APIKey == held.APIKey:
		return got, nil
	}
	// The key in the file ends, whether the new one can be stored or not.
	c.bring(got.key())
	c.mu.Lock()
	c.exchange.unstored, c.exchange.instead = got, inFile
	c.mu.Unlock()
	return c.save(inFile, func() (stored, error) { return got, nil })
}

// wasReplaced reports whether a key ends because there is a newer one. It asks only if the API has
// said that the key ends.
func (c *Claims) wasReplaced(ctx context.Context, to engine, secret string) (bool, error) {
	c.mu.Lock()
	asks := c.exchange.ending == secret && !c.exchange.current
	c.mu.Unlock()
	if !asks {
		return false, nil
	}
	var found struct {
		SupersededBy int `json:"superseded_by"`
	}
	err := to.Write(ctx, "lookup-self", map[string]string{"api_key": secret}, &found)
	c.mu.Lock()
	defer c.mu.Unlock()
	c.exchange.current = err == nil && found.SupersededBy == 0
	return found.SupersededBy > 0, err
}

func (c *Claims) isDue(held stored) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return !time.Now().Before(c.due(held))
}

// postpone decides when an exchange that has failed is tried again for the held key.
func (c *Claims) postpone(held string, err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.exchange.failing, c.exchange.failed, c.exchange.pause = held, time.Now(), cmp.Or(c.ReplaceEvery/4, refusedExchange)
	if !isRefused(err) {
		c.exchange.pause, c.exchange.tried = retryFirst/2, "" // the previous key was not judged either
	}
}

// save stores a key instead of the one in the file.
func (c *Claims) save(inFile string, obtain func() (stored, error)) (stored, error) {
	got, err := c.fill(inFile, obtain)
	if fresh := (*strayError)(nil); errors.As(err, &fresh) {
		_ = os.Remove(fresh.path) // the key can be exchanged again
		err = fmt.Errorf("the next API key cannot be stored in %s: %w", shownFile(c.store), fresh.error)
	}
	if err == nil {
		c.mu.Lock()
		defer c.mu.Unlock()
		c.exchange.unstored, c.exchange.instead = stored{}, ""
	}
	return got, err
}
