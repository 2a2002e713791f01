// SPDX-License-Identifier: MPL-2.0

package consumer

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"
)

const (
	// fetchTimeout bounds one look at the origin, and how long a request waits for the
	// very first key.
	fetchTimeout = 10 * time.Second
	// defaultPatience is how long a refused request waits for another key.
	defaultPatience = 2 * time.Second
)

// Config configures a Source. Only Origin is required.
type Config struct {
	// Origin is where the key comes from: [Vault], [File], [Keys], [Claims], or your
	// own.
	Origin Origin
	// Initial is the key to begin with, if there is one. It is used until the origin
	// shows another one, and also while the origin cannot be reached. Its version may
	// be unknown: the Source takes it from the origin as soon as that shows the same
	// key.
	Initial Key
	// Instance names this instance of the client, such as a region, cluster or host. A
	// rollover waits until each instance has changed to the new version. Empty is
	// "default".
	Instance string
	// Confirmer is told which version is in use. Nil is the Origin, if it is a
	// Confirmer.
	Confirmer Confirmer
	// OnChange is called with each new key. For the first one, old is the zero Key.
	// Calls come one at a time and in order, and delay nothing else.
	OnChange func(old, next Key)
	// OnEnding is called when an answer of a server says until when the key in use is
	// accepted: another one has replaced it, or it has an end of its own. The Source
	// looks for the new key by itself. OnEnding is called once for each key and time,
	// in a goroutine of its own.
	OnEnding func(key Key, ends time.Time)
	// Patience is how long a request that was refused waits for another key. Zero is 2
	// seconds, or what suits the Origin: 5 for [File] and [Claims], and next to nothing
	// for [Keys].
	Patience time.Duration
	// Logger gets what goes wrong, when that is over, and each new version. It never gets
	// a key. Nil discards it.
	Logger *slog.Logger
}

// Source holds the current API key. Its methods may be called from any goroutine.
type Source struct {
	origin    Origin
	confirmer Confirmer
	instance  string
	onChange  func(old, next Key)
	onEnding  func(key Key, ends time.Time)
	patience  time.Duration
	log       *slog.Logger

	current   atomic.Pointer[entry]
	first     chan struct{} // closed when there is a key
	toConfirm atomic.Pointer[entry]
	confirms  chan struct{} // has room for one value, which means that toConfirm was set
	flights   flights

	mu       sync.Mutex
	changes  []change // for which OnChange was not called yet
	telling  bool     // whether tell runs
	previous string   // the secret of the key before the current one
	refusal  bool     // whether the log has said that the current key is refused
}

// entry is the state of a key while it is the current one.
type entry struct {
	secret   string
	labelled atomic.Pointer[Key] // the secret with its version and id, which relabel may change
	replaced chan struct{}       // closed when there is another key
	worked   atomic.Bool         // whether a server has accepted it
	queued   atomic.Bool         // whether it was given to confirmAll
	ends     atomic.Int64        // when it will be refused according to an answer, in Unix seconds
	futile   futileWaits
}

func newEntry(k Key) *entry {
	e := &entry{secret: k.secret, replaced: make(chan struct{})}
	e.labelled.Store(&k)
	return e
}

func (e *entry) key() Key { return *e.labelled.Load() }

type change struct{ old, next Key }

// New returns a Source. It does no I/O; see [Source.Run].
func New(c Config) (*Source, error) {
	if c.Origin == nil {
		return nil, errors.New("consumer: Config.Origin is required: Vault, File or Claims")
	}
	if c.Patience < 0 {
		return nil, fmt.Errorf("consumer: Config.Patience must not be negative, got %s", c.Patience)
	}
	s := &Source{
		origin: c.Origin, confirmer: c.Confirmer, instance: c.Instance, onChange: c.OnChange, onEnding: c.OnEnding, patience: c.Patience,
		log: cmp.Or(c.Logger, slog.New(slog.DiscardHandler)), first: make(chan struct{}), confirms: make(chan struct{}, 1),
	}
	if s.patience == 0 {
		s.patience = defaultPatience
		if o, ok := c.Origin.(interface{ patience() time.Duration }); ok {
			s.patience = o.patience()
		}
	}
	if s.confirmer == nil {
		s.confirmer, _ = c.Origin.(Confirmer)
	}
	s.flights.wake = make(chan struct{}, 1)
	if !c.Initial.IsZero() {
		s.take(c.Initial)
	}
	if o, ok := c.Origin.(interface{ attach(take func(Key)) }); ok {
		o.attach(s.take)
	}
	return s, nil
}

// Current returns the current key without waiting, or the zero Key if there is none
// yet. It takes no lock.
func (s *Source) Current() Key {
	if e := s.current.Load(); e != nil {
		return e.key()
	}
	return Key{}
}

// Key returns the current key. If there is none yet, it waits for the first one until
// ctx ends, and then returns an error that says why there is none.
func (s *Source) Key(ctx context.Context) (Key, error) {
	e, err := s.wait(ctx)
	if err != nil {
		return Key{}, err
	}
	return e.key(), nil
}

func (s *Source) wait(ctx context.Context) (*entry, error) {
	for {
		if e := s.current.Load(); e != nil {
			return e, nil
		}
		landed, pause := s.board(s.after(), true)
		select {
		case <-s.first:
		case <-landed:
			if o, ok := s.origin.(interface{ fixed() bool }); ok && o.fixed() && s.Err() != nil {
				return nil, fmt.Errorf("there is no API key yet: %w", s.Err())
			}
		case <-after(pause, landed == nil):
		case <-ctx.Done():
			if err := s.Err(); err != nil {
				return nil, fmt.Errorf("there is no API key yet: %w", err)
			}
			return nil, fmt.Errorf("there is no API key yet: %w", ctx.Err())
		}
	}
}

// Err returns the error of the last look at the origin, or nil if that succeeded.
func (s *Source) Err() error {
	s.flights.mu.Lock()
	defer s.flights.mu.Unlock()
	return s.flights.err
}

// Refresh looks at the origin, waits for the result, and returns the error of that
// look.
func (s *Source) Refresh(ctx context.Context) error {
	want := s.after()
	for {
		landed, _ := s.board(want, false)
		if landed == nil {
			return s.Err()
		}
		select {
		case <-landed:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// take makes k the current key. If it is already, take only updates its version and id.
func (s *Source) take(k Key) {
	if old, isNew := s.replace(k); isNew && !old.IsZero() {
		s.log.Info("there is another API key, and requests use it from now on", "old", old, "new", k)
	}
}

// replace does the work of take. It returns the key that was the current one, and whether k is
// new. Where a person maintains two keys, they can follow each other again and again, because a
// server refuses both: then neither is new.
func (s *Source) replace(k Key) (was Key, isNew bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	old := s.current.Load()
	if old != nil && old.secret == k.secret {
		s.relabel(old, k)
		return old.key(), false
	}
	s.current.Store(newEntry(k))
	if old != nil {
		was = old.key()
		close(old.replaced)
	} else {
		close(s.first)
	}
	s.flights.calm()
	if isNew = k.version > 0 || k.secret != s.previous; isNew {
		s.refusal = false
	}
	s.previous = was.secret
	if s.onChange == nil {
		return was, isNew
	}
	s.changes = append(s.changes, change{was, k})
	if !s.telling {
		s.telling = true
		go s.tell()
	}
	return was, isNew
}

// relabel updates the version and the id of the current key. Those of an initial key,
// or of a key from a plain file, may be unknown or wrong. If k does not have one of
// them, the known one stays. OnChange is not called, because the key is the same.
func (s *Source) relabel(e *entry, k Key) {
	known := e.key()
	k.version, k.id = cmp.Or(k.version, known.version), cmp.Or(k.id, known.id)
	e.labelled.Store(&k)
	if k.version != known.version {
		e.queued.Store(false)
		s.queue(e)
	}
}

// tell calls OnChange for the changes that wait, and returns when there are none.
func (s *Source) tell() {
	for {
		s.mu.Lock()
		if len(s.changes) == 0 {
			s.changes, s.telling = nil, false
			s.mu.Unlock()
			return
		}
		next := s.changes[0]
		s.changes[0] = change{} // its keys need not be kept
		s.changes = s.changes[1:]
		s.mu.Unlock()
		s.onChange(next.old, next.next)
	}
}

// after returns a timer for d if one is wanted, and otherwise a channel that never gets
// a value.
func after(d time.Duration, wanted bool) <-chan time.Time {
	if !wanted {
		return nil
	}
	return time.After(d)
}
