package consumer

import (
	"time"

	"github.com/serialspan/serialspan/bridge/internal/protocol/modbus"
)

const (
	// A response is fast if it arrives within fastResponse plus its transmission time, and at most within fastLimit.
	// Every program is assumed to wait that long. libmodbus waits for 500 ms.
	fastResponse = 200 * time.Millisecond
	fastLimit    = 400 * time.Millisecond
	// promptRead is the time within which a waiting program normally reads its input.
	promptRead = 10 * time.Millisecond
	// promptLimit is the time that such a program may need on a heavily loaded host.
	promptLimit = 200 * time.Millisecond
	// minPollInterval and maxPollInterval limit the time between two checks of the PTY.
	minPollInterval = time.Millisecond
	maxPollInterval = 20 * time.Millisecond
	// habitCount is how many times a program must do something before the Handover relies on it.
	habitCount = 2
	// cautiousResponses is how many responses the Handover delivers cautiously after a program has left bytes unread.
	// It writes only the first byte of such a response until the program reads it, as it does for a slow response.
	cautiousResponses = 8
)

// Terminal gives access to the unread input of the program on a PTY.
type Terminal interface {
	// Unread returns the number of bytes that the program has not read yet. isBusy is true if the program may have
	// written or flushed, and the Handover has not been notified yet. If isVisible is false, the input cannot be
	// inspected and the other results are meaningless.
	Unread() (n int, isBusy, isVisible bool)
	// TakeBack removes the unread bytes, and returns their number.
	TakeBack() int
}

// The states of a Handover.
const (
	idle      = iota
	held      // the response is waiting until the terminal is no longer busy
	probing   // only the first byte of the response has been written to the PTY
	delivered // the whole response has been written, but the program has not been seen to read it
)

// Handover delivers responses to a program on a PTY.
//
// Many programs never flush their input. If a response arrives after their timeout, they mistake it for the response
// to their next request, and stay one response behind forever. Removing the response when the next request arrives
// is too late, because the program reads immediately.
//
// So for a slow response, the Handover first writes only one byte. It writes the rest if the program reads that byte
// without having sent anything. One stray byte can make a read fail, but cannot cause a wrong value.
//
// A response is written whole if it is fast, if the program flushes its input before each request, or if the program
// is known to be still sleeping. Scripts that sleep often read only the bytes that are already there.
//
// Set Terminal and Write before the first use. A Handover is not safe for concurrent use.
type Handover struct {
	Terminal Terminal
	Write    func(p []byte)

	requestAt     time.Duration // when the program sent its latest request
	state         int
	response      Response
	offeredAt     time.Duration // when the first byte, or the whole response, was written
	unreadAt      time.Duration // when the first byte was last seen to be unread
	isSlow        bool          // the current response arrived too late to count as fast
	isCautious    bool          // the current response is one of the cautiousResponses
	hasSlept      bool          // the program slept before reading the first byte, so it may never read the rest
	isDonePending bool          // response.Done has not been called yet

	hadStrayByte    bool          // the last first byte was still unread when the program wrote again
	hasFlushed      bool          // the program has flushed its input since its latest request
	flushes         int           // number of consecutive requests that followed a flush
	promptReads     int           // number of responses that the program has read immediately
	sleepTime       time.Duration // how long after its request the program read a response, if it slept; otherwise 0
	shortestTimeout time.Duration // shortest time after which the program has given up on a response; 0 if it never has
	cautionLeft     int           // number of further responses to treat as slow, however soon they arrive
}

// Response is a Modbus response for a Handover to deliver.
type Response struct {
	Frame    []byte
	WireTime time.Duration // transmission time of the request and the response
	// The response is dropped at Until, or already at BlindUntil if the terminal's input cannot be inspected.
	Until, BlindUntil time.Duration
	// Done is called exactly once. isDelivered is true if the whole response was written to the program.
	Done func(isDelivered bool)
}

// NoteFlush records that the program has flushed its input.
func (h *Handover) NoteFlush() {
	h.hasFlushed = true
	h.end(false)
}

// NoteWrite records that the program has written bytes, and so no longer waits for an earlier response.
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

// NoteRequest records that the program has sent a complete request.
func (h *Handover) NoteRequest(now time.Duration) {
	h.flushes++
	if !h.hasFlushed {
		h.flushes = 0
	}
	h.requestAt = now
	h.hasFlushed = false
}

// NoteTimeout records that the program gave up on a response after the given time.
func (h *Handover) NoteTimeout(after time.Duration) {
	if h.shortestTimeout == 0 || after < h.shortestTimeout {
		h.shortestTimeout = after
	}
}

// Offer starts the delivery of the response to the latest request. The caller must call Step next.
func (h *Handover) Offer(a Response) {
	h.state = held
	h.response = a
	h.isDonePending = true
	h.hasSlept = false
}

// Stop ends the current delivery. If only the first byte was written, Stop takes it back.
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

// beCautious makes the Handover treat the next responses as slow. A fast response does not extend that period, or a
// program that reads only once for each response would never get a whole response again.
func (h *Handover) beCautious() {
	if !h.isCautious || h.isSlow {
		h.cautionLeft = cautiousResponses
	}
}

// isPrompt reports whether the program is known to read immediately while it waits for a response.
func (h *Handover) isPrompt() bool { return h.promptReads >= habitCount && h.sleepTime == 0 }

// Step checks the terminal and advances the delivery. It returns the time at which to call it again, which may be
// modbus.Never.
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
		} else if !h.isPrompt() { // a program that is normally prompt was only delayed by a busy host
			h.sleepTime = h.unreadAt - h.requestAt
			h.cautionLeft = 0
			h.hasSlept = true
		}
		return h.deliver(now, h.response.Frame[1:])
	case mayTakeBackProbe && now >= h.offeredAt+promptLimit:
		// Take the unread first byte back. A stray byte ends the next read early, because libmodbus waits only 0.5 s
		// for the following byte. If the next response takes longer, its first byte becomes a stray byte too, and
		// this repeats forever. For a script, the first byte of a fast response stays, because it reveals how long
		// the script sleeps.
		if h.Terminal.TakeBack() == 0 { // the program has just read the byte
			return now + minPollInterval
		}

		// The program may have started to sleep before it reads. If so, the next first byte must wait for it.
		h.promptReads = min(h.promptReads, habitCount-1)
		h.hadStrayByte = false
		h.end(false)
		return modbus.Never
	}

	h.unreadAt = now
	return now + min(max((now-h.offeredAt)/2, minPollInterval), maxPollInterval)
}

// decideWhole reports whether the held response is written whole, on the assumption that the program is still
// waiting for it. It also updates isSlow, isCautious and cautionLeft.
func (h *Handover) decideWhole(now time.Duration) bool {
	fast := min(fastResponse+h.response.WireTime, fastLimit)
	took := now - h.requestAt
	if h.shortestTimeout > 0 {
		fast = min(fast, h.shortestTimeout/2)
	}
	h.isSlow = took > max(fast, h.sleepTime-h.sleepTime/8)
	h.isCautious = h.cautionLeft > 0
	if h.isCautious {
		h.cautionLeft--
	}
	return h.flushes >= habitCount || (!h.isSlow && !h.isCautious)
}

func (h *Handover) probe(now time.Duration) (wake time.Duration) {
	h.Write(h.response.Frame[:1])
	h.state = probing
	h.offeredAt = now
	h.unreadAt = now
	return now + minPollInterval
}

// deliver writes the whole response, or the part after the first byte.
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

// checkDelivered checks whether the program read the response immediately. If it normally does but has not, it may
// have timed out before this agent even read its request. All but the first byte are then taken back.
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
		h.Write(h.response.Frame[len(h.response.Frame)-n:]) // the program has started to read, so restore the rest
	}
	return modbus.Never
}
