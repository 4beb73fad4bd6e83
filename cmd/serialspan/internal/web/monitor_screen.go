package web

import (
	"bytes"
	"context"
	"errors"
	"sync/atomic"
	"time"

	"github.com/serialspan/serialspan/bridge/capture"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/chans"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/web/terminal"
)

const (
	maxTerminals   = 4      // limit for the whole agent; the largest terminal takes about 5 MB
	maxRecent      = 64_000 // bytes of history or earlier output with which a terminal starts
	maxRestored    = 64_000 // limit of bytes with which a tab repaints its screen after an outage
	cancelSequence = 0x18   // CAN ends an incomplete escape sequence
	frameInterval  = 10 * time.Millisecond
)

var errTooManyTerminals = errors.New("too many terminals are open on this host; press Stop in one of them")

// screen runs a tab's terminal, once the tab has asked for one. The goroutine in run owns the terminal.
type screen struct {
	tab       *tab
	responder *responder
	terminals *atomic.Int32 // number of terminals in the agent

	outputs   chan output
	request   atomic.Pointer[tabRequest] // the latest "terminal" request
	requested chan struct{}              // capacity 1

	terminal *terminal.Terminal
	recent   []byte // the device's latest output, until there is a terminal and the history has ended
	pacer    pacer
}

// output is data from the device, a gap in it, or, if it is empty, the end of the history.
type output struct {
	data      []byte
	at        time.Time // when the device sent the data; zero if it is replayed
	isGap     bool
	isHistory bool
}

func newScreen(s *sender) *screen {
	return &screen{
		tab: s.tab, responder: newResponder(s), terminals: &s.terminals,
		outputs: make(chan output), requested: make(chan struct{}, 1),
	}
}

// ask starts or resizes the terminal. It does not block, because run may be waiting for the tab's next message.
func (s *screen) ask(request tabRequest) {
	s.request.Store(&request)
	chans.Signal(s.requested)
}

func (s *screen) isWanted() bool { return s.request.Load() != nil }

// add passes an event to the terminal. It blocks while the terminal is behind.
func (s *screen) add(ctx context.Context, e capture.Event, at time.Time) {
	isGap := e.Kind == capture.Gap && e.Direction == capture.FromDevice
	if e.Kind != capture.FromDevice && e.Kind != capture.Live && !isGap {
		return
	}
	select {
	case s.outputs <- output{data: bytes.Clone(e.Data), at: at, isGap: isGap, isHistory: isHistory(e)}:
	case <-ctx.Done():
	}
}

// run draws the first change at once, and gathers later ones for frameInterval.
func (s *screen) run(ctx context.Context) {
	var due <-chan time.Time // nil while the tab is up to date
	var drawn time.Time
	for ctx.Err() == nil {
		select {
		case <-ctx.Done():
		case o := <-s.outputs:
			s.handle(ctx, o)
		case <-s.requested:
			if err := s.apply(ctx, *s.request.Load()); err != nil {
				s.tab.send(ctx, "no terminal", err.Error())
			}
		case <-due:
			s.draw(ctx)
			due, drawn = nil, time.Now()
			continue
		}
		if due == nil && s.terminal != nil {
			due = time.After(frameInterval - time.Since(drawn))
		}
	}

	if s.terminal != nil {
		s.terminals.Add(-1)
	}
}

func (s *screen) apply(ctx context.Context, request tabRequest) error {
	if err := request.Size.Check(); err != nil {
		return err
	}
	if s.terminal != nil {
		s.pacer.do(ctx, func() { s.terminal.Resize(request.Size) })
		s.write(ctx, output{data: request.Data})
		return nil
	}

	if s.terminals.Add(1) > maxTerminals {
		s.terminals.Add(-1)
		return errTooManyTerminals
	}
	s.terminal = terminal.New(request.Size)
	s.tab.workers.Go(func() { s.responder.run(ctx) })

	s.write(ctx, output{data: request.Data})
	s.replayRecent(ctx)
	return nil
}

// handle interprets only the end of a history, because all of it would keep the prompt waiting for many seconds.
func (s *screen) handle(ctx context.Context, o output) {
	if s.terminal == nil || o.isHistory {
		if o.isGap {
			s.recent = append(s.recent, cancelSequence)
		}
		s.recent = append(s.recent, o.data...)
		s.recent = s.recent[max(len(s.recent)-maxRecent, 0):]
		return
	}

	s.replayRecent(ctx)
	if o.isGap {
		s.terminal.NoteGap()
	}
	s.write(ctx, o)
}

func (s *screen) replayRecent(ctx context.Context) {
	s.write(ctx, output{data: s.recent})
	s.recent = nil
}

func (s *screen) write(ctx context.Context, o output) {
	for rest := o.data; len(rest) > 0 && ctx.Err() == nil; {
		var response string
		s.pacer.do(ctx, func() { rest, response = s.terminal.Step(rest) })
		if response != "" {
			s.responder.offer(response, o.at)
		}
		for s.terminal.HasBacklog() {
			s.sendFrame(ctx)
		}
	}
}

// draw sends all changes.
func (s *screen) draw(ctx context.Context) {
	for hasMore := true; hasMore && ctx.Err() == nil; {
		hasMore = s.sendFrame(ctx)
	}
}

func (s *screen) sendFrame(ctx context.Context) (hasMore bool) {
	var message []byte
	s.pacer.do(ctx, func() {
		var frame *terminal.Frame
		if frame, hasMore = s.terminal.NextFrame(); frame != nil {
			message = tabMessage{Type: "frame", Frame: frame}.encode()
		}
	})

	if message != nil {
		_ = s.tab.sendCounted(ctx, message) // a failed write closes the connection, which ends ctx
	}
	return hasMore
}
