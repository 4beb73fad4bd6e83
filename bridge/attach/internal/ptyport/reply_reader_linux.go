package ptyport

import (
	"context"
	"slices"
	"time"

	"github.com/serialspan/serialspan/bridge/internal/dialogue"
)

// In "echo QUERY >PORT; head -1 PORT", the first program leaves its response to the second. On a slow link, the response
// would arrive between their two sessions. So the second program continues the first one's Use, if it has opened the PTY
// before that Use has a session, and writes nothing. The device then sees one open and one close.

// mayLeaveResponse reports whether in is the close of a program that may have left its response to the next one.
func (r *reader) mayLeaveResponse(in input) bool {
	if !in.isClose() || in.isInferred || in.event.HangUpOnClose || r.use == nil {
		return false
	}
	hasJustWritten := !r.lastWrite.IsZero() && !dialogue.WaitedForResponse(in.written.ReadAt().Sub(r.lastWrite.ReadAt()))
	return hasJustWritten && r.use.Exit.HasUnsentRequest()
}

// awaitReplyReader forwards a close, unless a reply reader follows it. It decides in the background, once the Use has a session.
// That delays nothing, because the close waits for the ACK of the bytes anyway.
func (r *reader) awaitReplyReader(ctx context.Context, closed input) {
	r.backlog.activate()
	u := r.use
	r.finishing.Go(func() {
		waiting, cancel := context.WithTimeout(ctx, dialogue.NextCommandTime-time.Since(closed.written.ReadAt()))
		defer cancel()
		u.Exit.AwaitFirstSession(waiting)

		if !r.backlog.holdsOnlyReplyReader() || r.sink.hasFailed.Load() {
			r.forward(ctx, closed)
		}
		r.finishAndCatchUp(ctx)
	})
}

// holdsOnlyReplyReader reports whether the inputs are those of one program that has the PTY open, and has written nothing.
func (b *backlog) holdsOnlyReplyReader() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.size == 0 && slices.ContainsFunc(b.inputs, input.isOpen) && !slices.ContainsFunc(b.inputs, input.isClose)
}
