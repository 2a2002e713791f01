// SPDX-License-Identifier: MPL-2.0

package consumer

import (
	"context"
	"time"
)

// endingWait is how long a request whose key ends waits until the next key is stored.
const endingWait = 2 * time.Second

// held returns the current key for a request. If there is none yet, it waits for the
// first one, for at most fetchTimeout.
func (s *Source) held(ctx context.Context) (*entry, error) {
	if e := s.current.Load(); e != nil {
		return e, nil
	}
	ctx, cancel := context.WithTimeout(ctx, fetchTimeout)
	defer cancel()
	return s.wait(ctx)
}

// accepted is called when a server has not refused a key at an endpoint. success means that
// the answer shows that the key works; the version is then confirmed. It is not
// confirmed if the key has been replaced meanwhile: the answer may have been slow, and
// the newer one is to be confirmed.
func (s *Source) accepted(e *entry, at endpoint, success bool) {
	e.futile.accepted(at)
	if !success || e.worked.Load() || s.current.Load() != e || e.worked.Swap(true) {
		return
	}
	s.queue(e)
}

// refused is called when a server has refused a key and the request cannot be sent
// again. It starts a look at the origin, and does not wait for it.
func (s *Source) refused(e *entry) {
	if s.current.Load() == e {
		s.tellRefused(e)
		s.flights.refused.Store(e) // a look that is under way may have read this key already
		s.board(s.after(), true)
	}
}

// tellRefused tells an origin that has two keys which one a server refuses, so that the
// next look brings the other one.
func (s *Source) tellRefused(e *entry) {
	if o, ok := s.origin.(interface{ refused(secret string) }); ok && s.current.Load().secret == e.secret {
		o.refused(e.secret)
	}
}

// gaveUp is called when a request gets its 401, because no other key was found, or because a server
// refuses that one, too. The log says so once for each new key: a server may answer 401 to some
// requests for reasons of its own.
func (s *Source) gaveUp(e *entry, host string) {
	s.mu.Lock()
	said := s.refusal
	s.refusal = true
	s.mu.Unlock()
	if said {
		return
	}
	text := "a server answers 401, and no API key was found that it accepts; the key may have ended, or the server has another reason"
	if _, ok := s.origin.(*Claims); ok {
		text += "; the next key comes with the next claim code"
	}
	s.log.Warn(text, "host", host, "key", e.key())
}

// ending is called when an answer has said when the key in use will be refused. It
// starts one look for the next key. That is enough: if the origin has no other key yet,
// the next look on schedule or the refusal brings it.
//
// If the origin stores keys, ending waits for that look, for at most endingWait and half of the
// time that the request has left: the program may end after this request, and the stored key
// before the next one.
func (s *Source) ending(ctx context.Context, e *entry, ends time.Time) {
	if e.ends.Swap(ends.Unix()) == ends.Unix() || s.current.Load() != e {
		return
	}
	if s.onEnding != nil {
		go s.onEnding(e.key(), ends)
	}
	o, stores := s.origin.(interface {
		ending(secret string, ends time.Time)
	})
	if stores {
		o.ending(e.secret, ends)
	}
	landed, _ := s.board(s.after(), true)
	if !stores || landed == nil {
		return
	}
	wait := endingWait
	if deadline, ok := ctx.Deadline(); ok {
		wait = min(wait, time.Until(deadline)/2)
	}
	select {
	case <-landed:
	case <-time.After(wait):
	case <-ctx.Done():
	}
}

// successor returns the key to use after refused, which a server has refused at an
// endpoint, or nil if there is none in time. If there is a newer key already, it returns
// that at once. Otherwise it looks at the origin. All requests that were refused share
// one look that began after the refusal: the server knows of the rotation, so the
// origin does too. If that look shows the same key, because a file is still being
// rendered or a message is on its way, there are further ones after growing pauses,
// until the patience is over. successor still waits for a look that is under way then.
func (s *Source) successor(ctx context.Context, refused *entry, at endpoint) *entry {
	hopeless := refused.futile.at(at, time.Now())
	s.tellRefused(refused)
	over := time.NewTimer(s.patience)
	defer over.Stop()
	want, last := s.after(), false
	for {
		if now := s.current.Load(); now.secret != refused.secret {
			return now
		} else if now != refused { // another one came and went: the same key is back
			refused = now
			s.tellRefused(refused)
			want = s.after()
		}
		landed, pause := s.board(want, true)
		switch {
		case landed != nil:
		case last, pause == 0 && hopeless:
			return nil
		case pause == 0:
			want = s.after()
			continue
		}
		select {
		case <-refused.replaced:
		case <-landed:
		case <-after(pause, landed == nil):
		case <-ctx.Done():
			return nil
		case <-over.C:
			refused.futile.add(at, time.Now())
			if landed == nil {
				return nil
			}
			last = true
		}
	}
}
