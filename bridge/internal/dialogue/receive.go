package dialogue

import (
	"bytes"
	"time"

	"github.com/serialspan/serialspan/bridge/internal/dialogue/habit"
)

// Deliver passes the device's bytes to the program with write, apart from the responses that it must not get now. It
// returns how many bytes of p are dealt with. Calls must not overlap.
func (d *Dialogue) Deliver(p []byte, write func([]byte) (int, error)) (done int, err error) {
	for done < len(p) && err == nil {
		rest := p[done:]
		if n := int(d.unwritten.Load()); n > 0 {
			rest = rest[:min(n, len(rest))]
		} else {
			out := d.receive(rest)
			kept := min(len(out), len(rest))
			d.earlier = append(d.earlier, out[:len(out)-kept]...)
			done += len(rest) - kept
			rest = rest[len(rest)-kept:]
		}

		var n int
		if len(d.earlier) > 0 {
			n, err = write(d.earlier)
			d.earlier = d.earlier[n:]
			n = 0
		}
		if len(d.earlier) == 0 && len(rest) > 0 && err == nil {
			n, err = write(rest)
		}

		done += n
		d.unwritten.Store(max(d.unwritten.Load(), int64(len(rest))) - int64(n))
		if n < len(rest) {
			break
		}
	}
	return done, err
}

// receive records the device's bytes, and returns those to deliver now. See abandoned.discard for the result.
func (d *Dialogue) receive(p []byte) []byte {
	now := time.Now()
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.isStopped {
		return p
	}

	d.rhythm.Add(d.clock(now))
	d.updateLingerLocked(now)
	d.ledger.setup.noteReceived(p)
	if !d.abandoned.isEmpty() {
		d.abandoned.prune(now, d.memory.habit.ResponseTimes())
		received := len(p)
		p = d.abandoned.discard(p, now)
		d.uncounted.discarded += received - len(p)
		if len(p) == 0 {
			return nil
		}
	}

	d.unanswered = 0
	switch r := d.last; {
	case r == nil:
		d.program.talkative = quietExchanges
	case r.link == nil:
	case r.syntax == habit.Unknown:
		r.add(p, now)
		d.Printer.noteResponse(r)
		if now.Sub(r.firstByteAt) >= responseLength {
			d.noteUnaskedLocked(p)
		}
	case r.isComplete:
		d.noteUnaskedLocked(p)
	default:
		return d.receiveResponseLocked(r, p, now)
	}
	return d.releaseLateLocked(p)
}

// noteUnaskedLocked records bytes that follow a complete response. An empty line or a glitch says nothing.
func (d *Dialogue) noteUnaskedLocked(p []byte) {
	if len(bytes.Trim(p, "\r\n\x00")) > 0 {
		d.ledger.setup.hearsUnasked = true
		d.program.talkative = quietExchanges
	}
}
