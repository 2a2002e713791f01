// SPDX-License-Identifier: MPL-2.0

package console

import (
	"fmt"
	"sync"
	"time"

	"github.com/jedib0t/go-pretty/v6/text"
)

// quietTime is how long something may take before its progress is shown.
const quietTime = time.Second

// Progress shows how far something is that takes longer than a second. It writes one
// line again and again on a terminal, and nothing anywhere else.
type Progress struct {
	c     *Console
	what  string
	began time.Time
	// first shows the line after quietTime, even if nothing is done by then. It is nil if
	// there is no terminal.
	first *time.Timer

	mu    sync.Mutex
	done  int
	last  time.Time
	shown bool
}

// Progress returns a new Progress. what is a sentence with a %d for the number that is
// done.
func (c *Console) Progress(what string) *Progress {
	p := &Progress{c: c, what: what, began: c.Now()}
	p.showSoon()
	return p
}

// showSoon shows the line after quietTime, unless End comes first.
func (p *Progress) showSoon() {
	if fileOf(p.c.Err) == nil {
		return
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.first = time.AfterFunc(quietTime, func() {
		p.mu.Lock()
		defer p.mu.Unlock()
		if p.first != nil {
			p.show()
		}
	})
}

// Aside removes the line while write runs. It comes back if the work goes on for another second.
func (p *Progress) Aside(write func()) {
	p.End()
	write()
	p.showSoon()
}

// Done sets the number that is done.
func (p *Progress) Done(n int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.done = n
	now := p.c.Now()
	if fileOf(p.c.Err) == nil || now.Sub(p.began) < quietTime || now.Sub(p.last) < time.Second/5 {
		return
	}
	p.last = now
	p.show()
}

// show writes the line in the place of the last one.
func (p *Progress) show() {
	p.shown = true
	line := fmt.Sprintf(p.what, p.done)
	if width, _ := sizeOf(p.c.Err); width > 0 {
		line = text.Trim(line, width-1) // only one line can be replaced
	}
	_, _ = fmt.Fprint(p.c.Err, "\r\x1b[K"+line)
}

// End removes the line.
func (p *Progress) End() {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.first != nil {
		p.first.Stop()
		p.first = nil
	}
	if p.shown {
		_, _ = fmt.Fprint(p.c.Err, "\r\x1b[K")
	}
}
