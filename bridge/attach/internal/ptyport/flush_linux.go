package ptyport

import (
	"github.com/serialspan/serialspan/bridge/line"
	"github.com/serialspan/serialspan/bridge/session"
	"github.com/serialspan/serialspan/bridge/use"
)

// flushHint reports a program's output flush to the owner, as session.KindFlushed.
//
// The flush itself is not forwarded. Some programs write, drain and then flush; node-serialport does so at each change
// of the baud rate. On a real port the drain waits until the bytes have been sent, so the flush drops nothing. On a PTY
// the drain returns immediately, so the flush would drop bytes that are still in flight.
//
// The hint is only sent if line settings or a close may be waiting behind the bytes. So a program that flushes before
// each request causes no traffic.
type flushHint struct {
	mayBeHeld bool   // the program has written with flow control since the last hint
	isFlushed bool   // the program has written nothing since its last flush
	lineEnd   uint64 // the session offset after the latest line settings; 0 if a hint has followed them
	covered   int    // how many bytes from before the last flush have yet to be read
}

// noteWrite records that n bytes were read from the PTY.
func (h *flushHint) noteWrite(s line.Settings, n int) {
	h.mayBeHeld = h.mayBeHeld || s.Flow != line.FlowNone
	h.isFlushed = n <= h.covered
	h.covered = max(h.covered-n, 0)
}

// noteFlush sends the hint immediately if the owner has yet to apply the latest line settings. covered is
// pty.Event.Flushed.
func (h *flushHint) noteFlush(u *use.Use, covered int) {
	h.isFlushed, h.covered = true, covered
	if _, acked := u.Link().Offsets(); acked < h.lineEnd {
		h.send(u)
	}
}

// noteLine must be called after line settings were sent.
func (h *flushHint) noteLine(u *use.Use) {
	h.lineEnd, _ = u.Link().Offsets()
	h.send(u)
}

// send sends the hint if one is due. It never blocks.
func (h *flushHint) send(u *use.Use) {
	if !h.isFlushed || !h.mayBeHeld {
		return
	}
	*h = flushHint{covered: h.covered}

	l := u.Link()
	stats, _ := l.View()
	limit, _ := u.StaleLimit()
	if mayPause := limit == 0 && !u.IsModbus(); mayPause && stats.Sent > 0 {
		l.OfferControl(session.Control{Kind: session.KindFlushed}) // without room, the bytes wait as for a pause
	}
}
