// SPDX-License-Identifier: MPL-2.0

package world

import (
	"cmp"
	"fmt"
	"net/http"
	"os"
	"regexp"
	"strconv"
	"strings"
	"time"
)

// Command is a step that the client must take.
type Command struct {
	// Do is client, exit, send, begin, end, settle, advance, file, copy, disk, redeem or heard,
	// as in a script. It is over if the script has ended.
	Do string `json:"do"`
	// Program is the name of the client that takes the step; empty if there is only one.
	Program string `json:"program,omitempty"`
	// Kind says where the key of a client comes from. Of a claim code, link says that it is
	// handed over as a link to the address of the world.
	Kind string `json:"kind,omitempty"`
	// File is the name of the file that a client keeps its key in, if it is not the usual one.
	File string `json:"file,omitempty"`
	// Every is how often a client replaces its key, in seconds; 0 for never.
	Every int `json:"every,omitempty"`
	// Count, Method, Path and Stream describe requests.
	Count  int    `json:"count,omitempty"`
	Method string `json:"method,omitempty"`
	Path   string `json:"path,omitempty"`
	Stream bool   `json:"stream,omitempty"`
	// Seconds is by how much the time moves.
	Seconds int `json:"seconds,omitempty"`
	// Text is the content of a file, a claim code, the name of a copy, or full or free.
	Text string `json:"text,omitempty"`
	// Failure says where and why the script has failed. It is over then.
	Failure string `json:"failure,omitempty"`
}

// Result is the result of a Command.
type Result struct {
	// Statuses has the status of each answer, or 0 if there was none.
	Statuses []int `json:"statuses,omitempty"`
	// Heard has the callbacks since the last such step: change and ending.
	Heard []string `json:"heard,omitempty"`
	// Error says what went wrong in a step that must not fail.
	Error string `json:"error,omitempty"`
}

// Session is a run of a script.
type Session struct {
	World   *World
	advance func(time.Duration)
	lines   []string
	at      int
	check   func(Result) error // checks the result of the last command
	fails   bool               // whether the last command has to fail
}

// NewSession begins a script. When time moves, it calls advance before the client gets
// the step. advance is nil if the clock of the world moves with that of the client.
func NewSession(script string, w *World, advance func(time.Duration)) *Session {
	if advance == nil {
		advance = func(time.Duration) {}
	}
	return &Session{World: w, advance: advance, lines: repeated(randomised(script))}
}

var loop = regexp.MustCompile(`(?ms)^repeat ([0-9]+)\n(.*?)^done\n`)

// repeated returns the lines of a script, with each loop as often as it says, or as WORLD_REPEAT does.
func repeated(script string) []string {
	return strings.Split(loop.ReplaceAllStringFunc(script, func(text string) string {
		found := loop.FindStringSubmatch(text)
		times, _ := strconv.Atoi(cmp.Or(os.Getenv("WORLD_REPEAT"), found[1]))
		return strings.Repeat(found[2], times)
	}), "\n")
}

// Next takes the result of the last command and returns the next one.
func (s *Session) Next(last Result) Command {
	if err := s.judge(last); err != nil {
		return s.over(err)
	}
	for s.at < len(s.lines) {
		line, _, _ := strings.Cut(strings.TrimSpace(s.lines[s.at]), " #")
		s.at++
		if line == "" || line[0] == '#' {
			continue
		}
		command, err := s.step(line)
		if err != nil {
			return s.over(err)
		}
		if command != nil {
			return *command
		}
	}
	return s.over(nil)
}

// judge checks the result of the last command, and that the client did nothing that it
// must never do.
func (s *Session) judge(last Result) error {
	if last.Error != "" && !s.fails {
		return fmt.Errorf("%s", last.Error)
	}
	s.fails = false
	if check := s.check; check != nil {
		s.check = nil
		if err := check(last); err != nil {
			return err
		}
	}
	s.World.mu.Lock()
	defer s.World.mu.Unlock()
	if len(s.World.faults) > 0 {
		return fmt.Errorf("%s", strings.Join(s.World.faults, "; "))
	}
	return nil
}

func (s *Session) over(err error) Command {
	command := Command{Do: "over"}
	if err != nil {
		command.Failure = fmt.Sprintf("line %d, %q: %v", s.at, strings.TrimSpace(s.lines[max(0, s.at-1)]), err)
	}
	s.at = len(s.lines)
	return command
}

var (
	number  = regexp.MustCompile(`^x([0-9]+)$`)
	program = regexp.MustCompile(`^([a-z]+): `)
)

// step does a step of the world, or returns a step of the client.
func (s *Session) step(line string) (*Command, error) {
	found := program.FindStringSubmatch(line)
	if found == nil {
		return s.stepOf(line)
	}
	command, err := s.stepOf(line[len(found[0]):])
	if command != nil {
		command.Program = found[1]
	}
	return command, err
}

func (s *Session) stepOf(line string) (*Command, error) {
	step, want, _ := strings.Cut(line, " = ")
	words := strings.Fields(step)
	verb, rest := words[0], words[1:]
	switch verb {
	case "client":
		c := &Command{Do: verb, Kind: rest[0]}
		for _, word := range rest[1:] {
			if every, ok := strings.CutPrefix(word, "every="); ok {
				d, err := time.ParseDuration(every)
				if err != nil {
					return nil, err
				}
				c.Every = int(d / time.Second)
			}
			if file, ok := strings.CutPrefix(word, "file="); ok {
				c.File = file
			}
		}
		return c, nil
	case "send", "begin":
		c := &Command{Do: verb, Count: 1, Method: "POST", Path: "/orders"}
		for _, word := range rest {
			switch m := number.FindStringSubmatch(word); {
			case m != nil:
				c.Count, _ = strconv.Atoi(m[1])
			case word[0] == '/':
				c.Path = word
			case word == "stream":
				c.Stream = true
			case word != "send":
				c.Method = word
			}
		}
		if verb == "send" {
			s.check = s.answers(want)
		}
		return c, nil
	case "end":
		s.check = s.answers(want)
		return &Command{Do: verb}, nil
	case "settle", "exit":
		return &Command{Do: verb}, nil
	case "heard":
		s.check = func(r Result) error { return differ("heard", strings.Join(r.Heard, ", "), want) }
		return &Command{Do: verb}, nil
	case "advance":
		d, err := time.ParseDuration(rest[0])
		s.advance(d)
		return &Command{Do: verb, Seconds: int(d / time.Second)}, err
	case "file":
		text, err := strconv.Unquote(strings.TrimSpace(strings.TrimPrefix(line, "file")))
		return &Command{Do: verb, Text: s.withKeys(text)}, err
	case "copy":
		return &Command{Do: verb, File: rest[0], Text: rest[1]}, nil
	case "disk":
		return &Command{Do: verb, Text: rest[0]}, nil
	case "redeem":
		c := &Command{Do: verb, Kind: strings.Join(rest, " "), Text: s.World.code(len(rest) > 0)}
		if s.fails = want == "failed"; s.fails {
			s.check = func(r Result) error { return differ("redeemed", strconv.FormatBool(r.Error == ""), "false") }
		}
		return c, nil
	}
	return nil, s.World.step(verb, rest, line)
}

// withKeys replaces {1} in text by the key of version 1, and so on.
func (s *Session) withKeys(text string) string {
	return regexp.MustCompile(`\{[0-9]+\}`).ReplaceAllStringFunc(text, func(place string) string {
		version, _ := strconv.Atoi(strings.Trim(place, "{}"))
		return Key(version)
	})
}

// answers returns a check of the answers to requests: their status and, if the script
// names one, the version of the key.
func (s *Session) answers(want string) func(Result) error {
	return func(r Result) error {
		if want == "" {
			s.World.takeUsed()
			return nil
		}
		got := []string{}
		for _, status := range r.Statuses {
			text := strconv.Itoa(status)
			if status == 0 {
				text = "lost"
			}
			if len(got) == 0 || got[len(got)-1] != text {
				got = append(got, text)
			}
		}
		outcome := strings.Join(got, " and ")
		used := s.World.takeUsed()
		switch {
		case strings.HasSuffix(want, " with any"):
			outcome += " with any"
		case len(used) > 0:
			outcome += " with " + strings.Trim(fmt.Sprint(used), "[]")
		}
		return differ("answered", outcome, want)
	}
}

func differ(what, got, want string) error {
	if got != want {
		return fmt.Errorf("%s %q, want %q", what, got, want)
	}
	return nil
}

// step changes the world, or checks it.
func (w *World) step(verb string, rest []string, line string) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	arg := strings.Join(rest, " ")
	var err error
	period := func(otherwise time.Duration) (d time.Duration) {
		if d = otherwise; arg != "" {
			d, err = time.ParseDuration(strings.TrimPrefix(arg, "overlap="))
		}
		return d
	}
	number := func() (n int) {
		n, err = strconv.Atoi(arg[strings.LastIndex(arg, " ")+1:])
		return n
	}
	switch verb {
	case "rotate":
		w.rotate(period(time.Hour))
	case "revoke":
		w.revoke(arg == "current")
	case "precaution":
		w.old = len(w.versions)
		w.rotate(w.overlap)
	case "rollback":
		if w.accepts(Key(w.previous)) > 0 {
			w.activate(w.previous, w.overlap)
		}
	case "page":
		if _, status := w.exchange(w.current); status == http.StatusOK {
			w.onPage = w.offered()
		}
	case "install":
		if w.accepts(Key(w.onPage)) > 0 {
			w.use(w.onPage)
		}
	case "restore":
		w.restore()
	case "thief":
		w.steal()
	case "leaked":
		w.leaked(number())
	case "announce":
		w.announce = true
	case "ttl":
		w.ttl = period(0)
	case "holders":
		w.overlap = period(0)
	case "lifetime":
		w.lifetime = period(0)
		w.versions[w.current-1].ends = w.clock().Add(w.lifetime)
	case "refuse":
		w.odd = arg
	case "redirect":
		w.foreign = arg
	case "login":
		w.signIn = arg
	case "lose":
		w.lose[rest[0]] = number()
	case "vault":
		w.turn(arg)
	default:
		return w.verify(verb, arg, line)
	}
	return err
}

// turn changes how the engine answers. The caller holds the lock.
func (w *World) turn(how string) {
	switch how {
	case "redirects":
		w.leads = true
	case "away":
		w.away = true
	case "holds":
		w.paused = make(chan struct{})
	case "back":
		w.away, w.leads = false, false
		if w.paused != nil {
			close(w.paused)
			w.paused = nil
		}
	}
}

// verify checks the world. The caller holds the lock.
func (w *World) verify(what, arg, line string) error {
	switch what {
	case "rotated":
		if w.current == w.seen {
			return fmt.Errorf("version %d is still the current one", w.seen)
		}
		w.seen = w.current
	case "thief_refused":
		if w.accepts(Key(w.thief)) != 0 {
			return fmt.Errorf("the thief's version %d is accepted", w.thief)
		}
	case "old_refused":
		for n := 1; n <= w.old; n++ {
			if w.accepts(Key(n)) != 0 {
				return fmt.Errorf("version %d is accepted after the overlap of a precaution", n)
			}
		}
	case "looks":
		most, err := strconv.Atoi(strings.TrimPrefix(arg, "<= "))
		looks := w.looks
		if w.looks = 0; err == nil && looks > most {
			return fmt.Errorf("the engine was asked %d times", looks)
		}
		return err
	case "confirmed":
		return differ("confirmed", strings.Trim(fmt.Sprint(w.confirmed), "[]"), strings.TrimSpace(strings.TrimPrefix(line, "confirmed =")))
	default:
		return fmt.Errorf("there is no such step")
	}
	return nil
}
