// SPDX-License-Identifier: MPL-2.0

package gateway

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/internal/loop"
)

const (
	// maxWaiting bounds the lines that wait to be written to a stream, in bytes. That is
	// the log of about 16,000 requests.
	maxWaiting = 4 << 20
	// maxKept is the size of a buffer that is used again, in bytes. Larger ones are freed.
	maxKept = 64 << 10
	// wholePipeWrite is how many bytes a pipe takes without mixing them with those of others
	// (PIPE_BUF on Linux). Both streams often lead to the same pipe.
	wholePipeWrite = 4096
	// lossInterval is how often lost lines are reported at most.
	lossInterval = 10 * time.Second
	// lastWrite bounds the time for writing what is left of a stream at the end.
	lastWrite = 2 * time.Second
)

// Logs are the two logs of a gateway: one of requests on the standard output, and one of
// everything else on the standard error. Writing to them never waits for whoever reads
// them. If a reader stalls or has gone, lines are lost. They are counted, and the log says
// so once it can.
type Logs struct {
	events, requests *slog.Logger
	stdout, stderr   stream

	stop     context.CancelFunc
	watching sync.WaitGroup
	reported uint64 // lines of both streams whose loss was logged
}

// OpenLogs returns logs on these streams, of events from level on. The caller must close
// them.
func OpenLogs(stdout, stderr io.Writer, level slog.Level) *Logs {
	ctx, stop := context.WithCancel(context.Background())
	l := &Logs{stop: stop}
	l.stdout.open(stdout)
	l.stderr.open(stderr)
	l.requests = slog.New(slog.NewJSONHandler(&l.stdout, nil))
	l.events = slog.New(slog.NewJSONHandler(&l.stderr, &slog.HandlerOptions{Level: level}))
	l.watching.Go(func() { loop.Every(ctx, lossInterval, nil, l.reportLoss) })
	return l
}

// Say writes a line for people to the standard error, after what was logged before.
func (l *Logs) Say(format string, args ...any) {
	_, _ = fmt.Fprintf(&l.stderr, format+"\n", args...) // a stream returns no errors
}

// Close writes what still waits. It gives up a stream that nobody reads after lastWrite.
func (l *Logs) Close() {
	l.stop()
	l.watching.Wait()
	if !l.stdout.close() {
		l.events.Warn("the end of the access log is lost: nothing reads the standard output")
	}
	l.reportLoss()
	l.stderr.close()
}

// reportLoss logs how many lines are lost, if there are more than it has logged before. A
// report that is lost itself counts as a line, so the next call repeats it.
func (l *Logs) reportLoss() {
	stdout, stderr := l.stdout.lost.Load(), l.stderr.lost.Load()
	if stdout+stderr == l.reported {
		return
	}
	l.reported = stdout + stderr
	l.events.Warn("lines of the logs are lost: their reader is too slow or has ended, or the disk is full", "stdout", stdout, "stderr", stderr)
}

// stream writes lines to a writer in the background, in order.
type stream struct {
	out  io.Writer
	lost atomic.Uint64 // lines that were dropped or could not be written

	mu      sync.Mutex
	waiting []byte // whole lines
	closed  bool
	wake    chan struct{} // has a value if lines wait; close closes it
	ended   chan struct{} // is closed when all is written after close
}

func (s *stream) open(out io.Writer) {
	s.out, s.wake, s.ended = out, make(chan struct{}, 1), make(chan struct{})
	go s.run()
}

// Write implements io.Writer. line must be one or more whole lines. It never waits, and
// returns no error: lines for which there is no room are dropped and counted.
func (s *stream) Write(line []byte) (int, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed || len(s.waiting)+len(line) > maxWaiting {
		s.lost.Add(linesIn(line))
		return len(line), nil
	}
	s.waiting = append(s.waiting, line...)
	loop.Wake(s.wake)
	return len(line), nil
}

func (s *stream) run() {
	defer close(s.ended)
	var text []byte
	for open := true; open; {
		_, open = <-s.wake
		s.mu.Lock()
		text, s.waiting = s.waiting, text[:0]
		s.mu.Unlock()
		s.write(text)
		if cap(text) > maxKept {
			text = nil
		}
	}
}

// write writes text in pieces of whole lines.
func (s *stream) write(text []byte) {
	for len(text) > 0 {
		end := len(text)
		if end > wholePipeWrite {
			end = bytes.LastIndexByte(text[:wholePipeWrite], '\n') + 1
		}
		if end == 0 { // the first line is longer than that
			end = bytes.IndexByte(text, '\n') + 1
		}
		if _, err := s.out.Write(text[:end]); err != nil {
			s.lost.Add(linesIn(text[:end]))
		}
		text = text[end:]
	}
}

// close writes what waits, for lastWrite at most, and reports whether it has written all.
// Later lines are dropped.
func (s *stream) close() bool {
	s.mu.Lock()
	if !s.closed {
		s.closed = true
		close(s.wake)
	}
	s.mu.Unlock()
	select {
	case <-s.ended:
		return true
	case <-time.After(lastWrite):
		return false
	}
}

func linesIn(text []byte) uint64 {
	return uint64(bytes.Count(text, []byte{'\n'})) //nolint:gosec // a count is never negative
}
