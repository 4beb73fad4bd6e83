package consumer

import (
	"time"

	"github.com/serialspan/serialspan/bridge/internal/modbus"
)

const (
	// Within fastAnswer and its time on the wire, but at most fastLimit, any program is taken to wait for an
	// answer. libmodbus waits 500 ms.
	fastResponse = 200 * time.Millisecond
	fastLimit    = 400 * time.Millisecond
	// promptRead is how soon a program that waits reads its input.
	promptRead = 10 * time.Millisecond
	// promptLimit is how long such a program may need on a loaded machine.
	promptLimit = 200 * time.Millisecond
	// minPollInterval and lastLook bound the pause between two looks at the PTY.
	minPollInterval = time.Millisecond
	maxPollInterval = 20 * time.Millisecond
	// habitCount is how many times in a row a program must do something until it counts as its habit.
	habitCount = 2
	// cautiousResponses is for how many answers a program counts as out of step after it has left bytes unread.
	cautiousResponses = 8
)

// Terminal is a PTY, as far as its program's input can be seen.
type Terminal interface {
	// Unread returns how many bytes the program has not read yet. isBusy says that the program may have
	// written or flushed before that, and the Handover was not told yet. Without isSeen nothing is known.
	Unread() (n int, isBusy, isVisible bool)
	// TakeBack removes the unread bytes, and returns their number.
	TakeBack() int
}

// The states of a Handover.
const (
	idle      = iota
	held      // the answer waits until the terminal is not busy
	probing   // the program has got its first byte
	delivered // the program has got all of it, and was not seen to read it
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

	requestAt     time.Duration // the program's latest request
	state         int
	response      Response
	offeredAt     time.Duration // when the program got the first byte, or all
	unreadAt      time.Duration // when that was last seen unread
	isSlow        bool          // of the answer
	hasSlept      bool          // before the program read the first byte, so it may never read the rest
	isDonePending bool          // the answer's Done was not called yet

	hadStrayByte    bool          // the last first byte has lain until the program's next request
	hasFlushed      bool          // since the latest request
	flushes         int           // requests in a row after a flush
	promptReads     int           // answers that the program has read at once
	sleepTime       time.Duration // it has read an answer this long after its request, and not at once
	shortestTimeout time.Duration // the shortest time after which it has gone on without an answer; 0: never
	cautionLeft     int           // this many more answers are not fast, however soon they come
}

// Response is an answer for a Handover.
type Response struct {
	Frame    []byte
	WireTime time.Duration // of request and answer
	// Until is when it is dropped. Blind is when it is dropped if the terminal cannot be seen.
	Until, BlindUntil time.Duration
	// Done is called once. isGiven: the program has got the whole answer.
	Done func(isDelivered bool)
}

// NoteFlush notes that the program has dropped its input.
func (h *Handover) NoteFlush() {
	h.hasFlushed = true
	h.end(false)
}

// NoteWrite notes that the program has written bytes. It waits for no earlier answer then.
func (h *Handover) NoteWrite(now time.Duration) {
	if h.state == probing || h.state == delivered {
		h.hadStrayByte = h.state == probing && h.sleepTime == 0
		left := h.Terminal.TakeBack()
		hasLeftBytes := left > 0 && !h.hasSlept
		if hasLeftBytes || h.state == probing {
			h.beCautious()
		} else if left == 0 && now <= h.offeredAt+promptRead {
			h.promptReads++
		}
	}
	h.end(false)
}

// NoteRequest notes a whole request.
func (h *Handover) NoteRequest(now time.Duration) {
	h.flushes++
	if !h.hasFlushed {
		h.flushes = 0
	}
	h.requestAt = now
	h.hasFlushed = false
}

// NoteTimeout notes that the program has waited only this long for an answer.
func (h *Handover) NoteTimeout(after time.Duration) {
	if h.shortestTimeout == 0 || after < h.shortestTimeout {
		h.shortestTimeout = after
	}
}

// Offer takes the answer to the latest request. Call Step next.
func (h *Handover) Offer(a Response) {
	h.state = held
	h.response = a
	h.isDonePending = true
	h.hasSlept = false
}

// Stop takes back a first byte whose rest would never follow.
func (h *Handover) Stop() {
	if h.state == probing {
		h.Terminal.TakeBack()
	}
	h.end(false)
}

func (h *Handover) end(isDelivered bool) {
	h.state = idle
	if h.isDonePending {
		h.isDonePending = false
		h.response.Done(isDelivered)
	}
}

// beCautious lets the next answers go as slow ones. A fast answer does not prolong that, since a program
// that reads only once would never get a whole answer again.
func (h *Handover) beCautious() {
	if h.cautionLeft == 0 || h.isSlow {
		h.cautionLeft = cautiousResponses
	}
}

// isPrompt reports whether the program is known to read at once while it waits.
func (h *Handover) isPrompt() bool { return h.promptReads >= habitCount && h.sleepTime == 0 }

// Step looks at the terminal, and returns when to call it again. That may be modbus.Never.
func (h *Handover) Step(now time.Duration) (wake time.Duration) {
	if h.state == idle {
		return modbus.Never
	}
	unread, isBusy, isVisible := h.Terminal.Unread()
	mayTakeBackProbe := h.isPrompt() || (h.hadStrayByte && h.isSlow)
	switch {
	case h.state == delivered:
		return h.checkDelivered(now, unread, isVisible)
	case now >= h.response.Until, !isVisible && now >= h.response.BlindUntil:
		h.Stop()
		return modbus.Never
	case isBusy && isVisible:
		return now + minPollInterval
	case h.state == held && (!isVisible || h.decideWhole(now)):
		return h.deliver(now, h.response.Frame)
	case h.state == held:
		return h.probe(now)
	case unread == 0:
		if h.unreadAt <= h.offeredAt+promptRead {
			h.promptReads++
		} else if !h.isPrompt() { // else its machine was busy
			h.sleepTime = h.unreadAt - h.requestAt
			h.cautionLeft = 0
			h.hasSlept = true
		}
		return h.deliver(now, h.response.Frame[1:])
	case mayTakeBackProbe && now >= h.offeredAt+promptLimit:
		// A stray byte ends a read early: libmodbus waits only 0.5 s for the next one. If the answer takes
		// longer, its first byte would be the next stray one, and so on for ever. That of a fast answer stays,
		// since it shows how long a script sleeps.
		if h.Terminal.TakeBack() == 0 { // it was read just now
			return now + minPollInterval
		}
		h.promptReads = min(h.promptReads, habitCount-1) // if it has begun to sleep, the next byte waits for it
		h.hadStrayByte = false
		h.end(false)
		return modbus.Never
	}
	h.unreadAt = now
	return now + min(max((now-h.offeredAt)/2, minPollInterval), maxPollInterval)
}

// decideWhole decides whether the program is taken to wait for the answer that is held.
func (h *Handover) decideWhole(now time.Duration) bool {
	fast := min(fastResponse+h.response.WireTime, fastLimit)
	took := now - h.requestAt
	if h.shortestTimeout > 0 {
		fast = min(fast, h.shortestTimeout/2)
	}
	h.isSlow = took > max(fast, h.sleepTime-h.sleepTime/8)
	isCautious := h.cautionLeft > 0
	if isCautious {
		h.cautionLeft--
	}
	return h.flushes >= habitCount || (!h.isSlow && !isCautious)
}

func (h *Handover) probe(now time.Duration) (wake time.Duration) {
	h.Write(h.response.Frame[:1])
	h.state = probing
	h.offeredAt = now
	h.unreadAt = now
	return now + minPollInterval
}

// deliver writes the answer, or its rest.
func (h *Handover) deliver(now time.Duration, p []byte) (wake time.Duration) {
	h.Write(p)
	isRest := h.state == probing
	h.hadStrayByte = false
	h.end(true)
	h.state = delivered
	h.offeredAt = now
	if isRest {
		h.response.Frame = nil
	}
	return now + promptRead
}

// checkDelivered looks whether the program has read the answer at once. If it usually does, and has not, it
// may have given up before this agent read its request. Then only the first byte stays.
func (h *Handover) checkDelivered(now time.Duration, unread int, isVisible bool) (wake time.Duration) {
	switch {
	case !isVisible:
		h.state = idle
	case unread == 0:
		h.state = idle
		if h.response.Frame != nil {
			h.promptReads++
		}
	case h.isPrompt() && h.flushes < habitCount && unread == len(h.response.Frame):
		n := h.Terminal.TakeBack()
		if n == len(h.response.Frame) {
			return h.probe(now)
		}
		h.Write(h.response.Frame[len(h.response.Frame)-n:]) // the program has begun to read
	}
	return modbus.Never
}
