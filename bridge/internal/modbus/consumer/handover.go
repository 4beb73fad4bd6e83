package consumer

import (
	"time"

	"github.com/serialspan/serialspan/bridge/internal/modbus"
)

const (
	// Within fastAnswer and its time on the wire, but at most fastLimit, any program is taken to wait for an
	// answer. libmodbus waits 500 ms.
	fastAnswer = 200 * time.Millisecond
	fastLimit  = 400 * time.Millisecond
	// promptRead is how soon a program that waits reads its input.
	promptRead = 10 * time.Millisecond
	// promptLimit is how long such a program may need on a loaded machine.
	promptLimit = 200 * time.Millisecond
	// firstLook and lastLook bound the pause between two looks at the PTY.
	firstLook = time.Millisecond
	lastLook  = 20 * time.Millisecond
	// habit is how many times in a row a program must do something until it counts as its habit.
	habit = 2
	// cautionFor is for how many answers a program counts as out of step after it has left bytes unread.
	cautionFor = 8
)

// Terminal is a PTY, as far as its program's input can be seen.
type Terminal interface {
	// Unread returns how many bytes the program has not read yet. isBusy says that the program may have
	// written or flushed before that, and the Handover was not told yet. Without isSeen nothing is known.
	Unread() (n int, isBusy, isSeen bool)
	// TakeBack removes the unread bytes, and returns their number.
	TakeBack() int
}

// The states of a Handover.
const (
	idle    = iota
	held    // the answer waits until the terminal is not busy
	probing // the program has got its first byte
	given   // the program has got all of it, and was not seen to read it
)

// Handover gives answers to a program on a PTY. Many programs never drop their input, so an answer that
// comes after their timeout passes for that of their next request, and so on for ever. Taking it back at
// that request is too late, since the program reads at once.
//
// So a slow answer's first byte goes alone. The rest follows if the program reads that byte without having
// sent anything. One stray byte can fail a read, but gives no wrong value. Answers go whole if they are
// fast, if the program drops its input before each request, or if it is known to sleep until after now:
// such scripts often read only what is there.
//
// Set Terminal and Write before its use. It is not safe for concurrent use.
type Handover struct {
	Terminal Terminal
	Write    func(p []byte)

	asked    time.Duration // the program's latest request
	state    int
	answer   Answer
	offered  time.Duration // when the program got the first byte, or all
	unread   time.Duration // when that was last seen unread
	isSlow   bool          // of the answer
	hasSlept bool          // before the program read the first byte, so it may never read the rest
	isOpen   bool          // the answer's Done was not called yet

	hadStray   bool          // the last first byte has lain until the program's next request
	hasFlushed bool          // since the latest request
	flushes    int           // requests in a row after a flush
	prompt     int           // answers that the program has read at once
	sleep      time.Duration // it has read an answer this long after its request, and not at once
	gaveUp     time.Duration // the shortest time after which it has gone on without an answer; 0: never
	caution    int           // this many more answers are not fast, however soon they come
}

// Answer is an answer for a Handover.
type Answer struct {
	Frame []byte
	Wire  time.Duration // of request and answer
	// Until is when it is dropped. Blind is when it is dropped if the terminal cannot be seen.
	Until, Blind time.Duration
	// Done is called once. isGiven: the program has got the whole answer.
	Done func(isGiven bool)
}

// Flushed notes that the program has dropped its input.
func (h *Handover) Flushed() {
	h.hasFlushed = true
	h.end(false)
}

// Wrote notes that the program has written bytes. It waits for no earlier answer then.
func (h *Handover) Wrote(now time.Duration) {
	if h.state == probing || h.state == given {
		h.hadStray = h.state == probing && h.sleep == 0
		if left := h.Terminal.TakeBack(); left > 0 && !h.hasSlept || h.state == probing {
			h.beCautious()
		} else if left == 0 && now <= h.offered+promptRead {
			h.prompt++
		}
	}
	h.end(false)
}

// Asked notes a whole request.
func (h *Handover) Asked(now time.Duration) {
	if h.flushes++; !h.hasFlushed {
		h.flushes = 0
	}
	h.asked, h.hasFlushed = now, false
}

// GaveUp notes that the program has waited only this long for an answer.
func (h *Handover) GaveUp(after time.Duration) {
	if h.gaveUp == 0 || after < h.gaveUp {
		h.gaveUp = after
	}
}

// Offer takes the answer to the latest request. Call Step next.
func (h *Handover) Offer(a Answer) { h.state, h.answer, h.isOpen, h.hasSlept = held, a, true, false }

// Stop takes back a first byte whose rest would never follow.
func (h *Handover) Stop() {
	if h.state == probing {
		h.Terminal.TakeBack()
	}
	h.end(false)
}

func (h *Handover) end(isGiven bool) {
	if h.state = idle; h.isOpen {
		h.isOpen = false
		h.answer.Done(isGiven)
	}
}

// beCautious lets the next answers go as slow ones. A fast answer does not prolong that, since a program
// that reads only once would never get a whole answer again.
func (h *Handover) beCautious() {
	if h.caution == 0 || h.isSlow {
		h.caution = cautionFor
	}
}

// isPrompt reports whether the program is known to read at once while it waits.
func (h *Handover) isPrompt() bool { return h.prompt >= habit && h.sleep == 0 }

// Step looks at the terminal, and returns when to call it again. That may be modbus.Never.
func (h *Handover) Step(now time.Duration) (wake time.Duration) {
	if h.state == idle {
		return modbus.Never
	}
	unread, isBusy, isSeen := h.Terminal.Unread()
	switch {
	case h.state == given:
		return h.checkGiven(now, unread, isSeen)
	case now >= h.answer.Until, !isSeen && now >= h.answer.Blind:
		h.Stop()
		return modbus.Never
	case isBusy && isSeen:
		return now + firstLook
	case h.state == held && (!isSeen || h.goesWhole(now)):
		return h.give(now, h.answer.Frame)
	case h.state == held:
		return h.probe(now)
	case unread == 0:
		if h.unread <= h.offered+promptRead {
			h.prompt++
		} else if !h.isPrompt() { // else its machine was busy
			h.sleep, h.caution, h.hasSlept = h.unread-h.asked, 0, true
		}
		return h.give(now, h.answer.Frame[1:])
	case (h.isPrompt() || h.hadStray && h.isSlow) && now >= h.offered+promptLimit:
		// A stray byte ends a read early: libmodbus waits only 0.5 s for the next one. If the answer takes
		// longer, its first byte would be the next stray one, and so on for ever. That of a fast answer stays,
		// since it shows how long a script sleeps.
		if h.Terminal.TakeBack() == 0 { // it was read just now
			return now + firstLook
		}
		h.prompt, h.hadStray = min(h.prompt, habit-1), false // if it has begun to sleep, the next byte waits for it
		h.end(false)
		return modbus.Never
	}
	h.unread = now
	return now + min(max((now-h.offered)/2, firstLook), lastLook)
}

// goesWhole decides whether the program is taken to wait for the answer that is held.
func (h *Handover) goesWhole(now time.Duration) bool {
	fast, took := min(fastAnswer+h.answer.Wire, fastLimit), now-h.asked
	if h.gaveUp > 0 {
		fast = min(fast, h.gaveUp/2)
	}
	h.isSlow = took > max(fast, h.sleep-h.sleep/8)
	isCautious := h.caution > 0
	if isCautious {
		h.caution--
	}
	return h.flushes >= habit || !h.isSlow && !isCautious
}

func (h *Handover) probe(now time.Duration) (wake time.Duration) {
	h.Write(h.answer.Frame[:1])
	h.state, h.offered, h.unread = probing, now, now
	return now + firstLook
}

// give writes the answer, or its rest.
func (h *Handover) give(now time.Duration, p []byte) (wake time.Duration) {
	h.Write(p)
	isRest := h.state == probing
	h.hadStray = false
	h.end(true)
	if h.state, h.offered = given, now; isRest {
		h.answer.Frame = nil
	}
	return now + promptRead
}

// checkGiven looks whether the program has read the answer at once. If it usually does, and has not, it
// may have given up before this agent read its request. Then only the first byte stays.
func (h *Handover) checkGiven(now time.Duration, unread int, isSeen bool) (wake time.Duration) {
	switch {
	case !isSeen:
		h.state = idle
	case unread == 0:
		if h.state = idle; h.answer.Frame != nil {
			h.prompt++
		}
	case h.isPrompt() && h.flushes < habit && unread == len(h.answer.Frame):
		n := h.Terminal.TakeBack()
		if n == len(h.answer.Frame) {
			return h.probe(now)
		}
		h.Write(h.answer.Frame[len(h.answer.Frame)-n:]) // the program has begun to read
	}
	return modbus.Never
}
