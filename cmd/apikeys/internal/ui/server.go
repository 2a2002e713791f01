// SPDX-License-Identifier: MPL-2.0

package ui

import (
	"context"
	"embed"
	"encoding/json"
	"html/template"
	"net"
	"net/http"
	"strings"
	"sync"
	"time"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/cmd/apikeys/internal/advice"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/cmd/apikeys/internal/engine"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/sdk/vaultclient"
)

//go:embed page
var files embed.FS

var templates = template.Must(template.ParseFS(files, "page/views/*.html"))

const (
	// policy allows the page to load only its own parts, and no other page to frame it.
	policy = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; " +
		"base-uri 'none'; form-action 'none'; frame-ancestors 'none'"
	// sessionHeader is the header in which the page sends its session.
	sessionHeader = "Apikeys-Session"
	// maxBody bounds a request, in bytes. The longest has a pasted key.
	maxBody = 16 << 10
	// progressAfter is the time until the page gets the first progress of a slow answer,
	// and between one progress and the next.
	progressAfter = time.Second
)

// server answers the browser.
type server struct {
	auth *browserAuth
	// address is the address on which it listens.
	address  string
	config   vaultclient.Config
	commands advice.Commands
	open     func(string) error
	say      func(string, ...any)
	now      func() time.Time
	mux      *http.ServeMux

	mu    sync.Mutex
	vault *connection
}

// connection is a client for Vault, and one for the engine that uses it.
type connection struct {
	*vaultclient.Client
	engine *engine.Client
}

func connect(config vaultclient.Config) (*connection, error) {
	client, err := vaultclient.New(config)
	if err != nil {
		return nil, err
	}
	return &connection{client, engine.New(engine.Guard(client))}, nil
}

func newServer(o Options, vault *connection, address string) *server {
	s := &server{
		auth: newBrowserAuth(), address: address, config: o.Vault, commands: o.Commands, open: o.Open, say: o.Say, now: o.Now, mux: http.NewServeMux(), vault: vault,
	}
	for file, kind := range map[string]string{
		"index.html": "text/html; charset=utf-8", "page.js": "text/javascript; charset=utf-8", "page.css": "text/css; charset=utf-8", "icon.svg": "image/svg+xml",
	} {
		content, err := files.ReadFile("page/" + file)
		if err != nil {
			panic(err) // it is part of the program
		}
		s.mux.HandleFunc("GET /"+strings.Replace(file, "index.html", "{$}", 1), func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("Content-Type", kind)
			_, _ = w.Write(content) // whoever asked is gone
		})
	}
	s.mux.HandleFunc("POST /session", s.enter)
	s.mux.HandleFunc("POST /view", s.view)
	return s
}

// ServeHTTP answers only requests that use the server's own name, and that do not come from
// a page of another site.
func (s *server) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	for name, value := range map[string]string{
		"Content-Security-Policy": policy, "Cache-Control": "no-store", "Referrer-Policy": "no-referrer", "X-Content-Type-Options": "nosniff",
		"Cross-Origin-Opener-Policy": "same-origin", "Cross-Origin-Resource-Policy": "same-origin",
	} {
		w.Header().Set(name, value)
	}
	// Another site can have a name that leads to this address, but then the Host field has
	// that name.
	_, port, _ := net.SplitHostPort(s.address)
	if r.Host != s.address && r.Host != "localhost:"+port {
		http.Error(w, "This page is at http://"+s.address+"/ alone. Where you forward a port to it, use the same number.", http.StatusMisdirectedRequest)
		return
	}
	if origin := r.Header.Get("Origin"); origin != "http://"+r.Host && (origin != "" || r.Method != http.MethodGet) {
		http.Error(w, "Only the page itself can send requests here.", http.StatusForbidden)
		return
	}
	s.mux.ServeHTTP(w, r)
}

// enter exchanges a link for a session.
func (s *server) enter(w http.ResponseWriter, r *http.Request) {
	var body struct{ Link string }
	if !read(w, r, &body) {
		return
	}
	session, ok := s.auth.redeemLink(body.Link, s.now())
	if !ok {
		w.WriteHeader(http.StatusGone)
		return
	}
	w.Header().Set("Content-Type", "application/json")
	_ = json.NewEncoder(w).Encode(map[string]string{"session": session})
}

// read decodes the body of a request. Only the page's own script sends JSON.
func read(w http.ResponseWriter, r *http.Request, out any) bool {
	if r.Header.Get("Content-Type") != "application/json" || json.NewDecoder(http.MaxBytesReader(w, r.Body, maxBody)).Decode(out) != nil {
		http.Error(w, "expected JSON of at most 16 KiB", http.StatusBadRequest)
		return false
	}
	return true
}

// pageRequest says what the page wants to show.
type pageRequest struct {
	// Page is one of pages, and Name the key or incident that it is about.
	Page, Name string
	// Text is the text to search for.
	Text string
	// progress sends the page a text about how far the answer is.
	progress func(text string)
	// first is what the page can show until the whole answer is there. It is sent with the
	// next progress. It may be nil.
	first  any
	engine *engine.Client
}

// pages has the functions for all pages. Each page has a template with its name.
var pages = map[string]func(s *server, ctx context.Context, q *pageRequest) (any, error){
	"overview": (*server).overview, "key": (*server).key, "rollovers": (*server).rollovers,
	"keys": (*server).keys, "incidents": (*server).incidents, "incident": (*server).incident, "search": (*server).search,
}

// line is a part of an answer: a progress, perhaps with markup to show until then, or at
// the end the whole markup. The parts are sent one on each line, so that the page can show
// how far a slow answer is.
type line struct {
	Progress string `json:"progress,omitempty"`
	HTML     string `json:"html,omitempty"`
	// Failed means that the markup describes a problem. The page may keep what it already
	// shows.
	Failed bool `json:"failed,omitempty"`
}

// view answers with a page as markup.
func (s *server) view(w http.ResponseWriter, r *http.Request) {
	if !s.auth.valid(r.Header.Get(sessionHeader)) {
		w.WriteHeader(http.StatusUnauthorized)
		return
	}
	q := &pageRequest{}
	if !read(w, r, q) {
		return
	}
	w.Header().Set("Content-Type", "application/x-ndjson")
	encoder := json.NewEncoder(w)
	sent := s.now()
	q.progress = func(text string) {
		if s.now().Sub(sent) < progressAfter {
			return
		}
		sent = s.now()
		next := line{Progress: text}
		if q.first != nil {
			next.HTML, _ = s.markup(part{q.Page, q.first})
			q.first = nil
		}
		_ = encoder.Encode(next)
		_ = http.NewResponseController(w).Flush() // if it fails, this line arrives with the next one
	}
	answer := s.answer(r.Context(), q)
	markup, whole := s.markup(answer.parts...)
	_ = encoder.Encode(line{HTML: markup, Failed: answer.failed || !whole})
}

// markup returns parts of a page as HTML, and whether all of them could be shown.
func (s *server) markup(parts ...part) (html string, whole bool) {
	var b strings.Builder
	whole = true
	for _, p := range parts {
		if err := templates.ExecuteTemplate(&b, p.template, p.data); err != nil {
			s.say("A part of the page cannot be shown: %s: %v", p.template, err)
			whole = false
		}
	}
	return b.String(), whole
}

// answer has the parts of the page from top to bottom.
type answer struct {
	parts  []part
	failed bool
}

// part is a template of page/views with its data.
type part struct {
	template string
	data     any
}

func (s *server) answer(ctx context.Context, q *pageRequest) answer {
	show := pages[q.Page]
	if show == nil {
		return answer{[]part{{"problem", &problem{Title: "There is no such page", Text: "The address in the browser is mistyped, or from another version."}}}, true}
	}
	vault, self, err := s.who(ctx)
	var data any
	if err == nil {
		q.engine = vault.engine
		data, err = show(s, ctx, q)
		if engine.IsForbidden(err) && *self == (vaultclient.Self{}) { // OpenBao says no more than that about a token that has ended
			err = &endedError{err}
		}
	}
	if err != nil {
		return answer{[]part{{"problem", s.explain(err, q)}}, true}
	}
	below := &about{Server: vault.Address(), Mount: s.commands.Mount, Who: self.Name, Ends: s.at(self.Expires), Now: s.at(s.now())}
	return answer{[]part{{q.Page, data}, {"about", below}}, false}
}

// about is the footer of each page: the mount, the user, and the time.
type about struct {
	Server, Mount, Who string
	Ends, Now          moment
}

// who returns a client with a valid token, and the owner of the token. If the token has
// ended, it tries the one that the user has now. If the token may not ask about itself, the
// owner is empty, and the page still works.
func (s *server) who(ctx context.Context) (*connection, *vaultclient.Self, error) {
	s.mu.Lock()
	vault := s.vault
	s.mu.Unlock()
	self, err := vault.LookUpSelf(ctx)
	if !engine.IsForbidden(err) {
		return vault, self, err
	}
	if vault, err = connect(s.config); err != nil {
		return nil, nil, &endedError{err}
	}
	self, err = vault.LookUpSelf(ctx)
	switch {
	case engine.IsEnded(err):
		return nil, nil, &endedError{err}
	case engine.IsForbidden(err):
		self, err = &vaultclient.Self{}, nil
	}
	s.mu.Lock()
	s.vault = vault
	s.mu.Unlock()
	return vault, self, err
}
