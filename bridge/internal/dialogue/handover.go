package dialogue

import (
	"time"
)

const (
	// A program that waits reads within offerTime. Its input is checked every offerPoll meanwhile.
	offerTime = 20 * time.Millisecond
	offerPoll = time.Millisecond
	// After byteOffers vain offers, a program that may still wait is offered the whole response for wholeOfferTime. Some
	// programs read nothing until all of it is there.
	byteOffers     = 2
	wholeOfferTime = 120 * time.Millisecond
	// After a vain offer, the next follows after a pause, which doubles from firstOfferPause to maxOfferPause.
	firstOfferPause = 100 * time.Millisecond
	maxOfferPause   = 2 * time.Second
	// readTime is how long a program that has begun to read a response may need for the rest, on a busy host.
	readTime = 100 * time.Millisecond
)

// Input gives access to the bytes that the program has not read yet.
type Input interface {
	// Unread returns their number. isBusy is true if the program may have written or flushed, and the Dialogue has not
	// been told yet. If isVisible is false, n is meaningless.
	Unread() (n int, isBusy, isVisible bool)
	// TakeBack removes them, and returns their number.
	TakeBack() int
}

// Terminal is the Input of a program on a PTY.
type Terminal interface {
	Input
	// TryWrite adds bytes to the input.
	TryWrite(p []byte) (int, error)
	// PauseOutput keeps the program from writing until resume is called. ok is false if that is impossible.
	PauseOutput() (resume func(), ok bool)
}

// The states of a handover.
const (
	resting  = iota // nothing is in the input
	pausing         // the program's output is paused, but an earlier write may not have been handled yet
	offering        // the start of the response is in the input
	finished        // all of it is
)

// handover gives a late response to a program on a PTY, if the program still waits for it.
//
// It pauses the program's output, and puts the first byte into the input. A program that reads that byte has not sent
// another request, so it gets the rest. Otherwise the handover takes the byte back before the program can write again.
// The whole response is the second choice for a probe, because the program's next write then meets the pause.
type handover struct {
	terminal     Terminal
	response     []byte
	mayBePatient bool // the program has never timed out
	// waitsUntil is when the program is expected to time out, or zero. Until then, its next write is unlikely, so the
	// whole response is offered.
	waitsUntil time.Time

	state   int
	offers  int
	offered int       // the number of bytes in the probe
	until   time.Time // the end of the state
	pause   time.Duration
	resume  func() // nil unless the output is paused
}

// The results of handover.step.
const (
	pending = iota
	handedOver
	impossible // the terminal cannot be paused
)

// step advances the handover. If it is pending, wake is the time of the next step.
func (h *handover) step(now time.Time) (result int, wake time.Time) {
	if h.state == resting {
		if now.Before(h.until) {
			return pending, h.until
		}

		var ok bool
		if h.resume, ok = h.terminal.PauseOutput(); !ok {
			return impossible, wake
		}
		h.state = pausing
		h.until = now.Add(offerTime)
	}

	unread, isBusy, isVisible := h.terminal.Unread()
	isOver := !now.Before(h.until)
	switch {
	case h.state == finished:
		return h.checkRest(unread, isVisible, isOver)
	case h.state == pausing && !isBusy:
		h.offer(now, unread, isVisible)
	case h.state == offering && !isBusy && isVisible && unread == 0:
		h.finish(now, h.offered)
	case h.state == offering && isOver && !isBusy:
		if left := h.terminal.TakeBack(); left < h.offered {
			h.finish(now, h.offered-left)
		} else {
			h.rest(now)
		}
	case isOver:
		h.cancel()
		h.rest(now)
	}
	return pending, now.Add(offerPoll)
}

// offer writes the probe. With ICANON or a VMIN above 1, a program cannot read a single byte.
func (h *handover) offer(now time.Time, unread int, isVisible bool) {
	if isVisible && unread > 0 { // the probe could not be told from those bytes, or taken back without them
		h.finish(now, 0)
		return
	}

	h.offers++
	h.offered = 1
	h.until = now.Add(offerTime)
	if !isVisible || now.Add(wholeOfferTime).Before(h.waitsUntil) || (h.mayBePatient && h.offers > byteOffers) {
		h.offered = len(h.response)
		h.until = now.Add(wholeOfferTime)
	}
	_, _ = h.terminal.TryWrite(h.response[:h.offered]) // an empty input has room for a whole response
	h.state = offering
}

// finish writes the response from the given offset on.
func (h *handover) finish(now time.Time, from int) {
	h.resumeOutput()
	h.response = h.response[from:]
	_, _ = h.terminal.TryWrite(h.response)
	h.state = finished
	h.until = now.Add(readTime)
}

// checkRest takes the rest back if the program has timed out just after the first byte.
func (h *handover) checkRest(unread int, isVisible, isOver bool) (result int, wake time.Time) {
	if !isOver {
		return pending, h.until
	}
	if isVisible && unread > 0 && unread == len(h.response) && h.offered > 0 {
		h.terminal.TakeBack()
	}
	return handedOver, wake
}

func (h *handover) rest(now time.Time) {
	h.resumeOutput()
	h.state = resting
	h.offered = 0
	h.pause = min(max(2*h.pause, firstOfferPause), maxOfferPause)
	h.until = now.Add(h.pause)
}

// cancel ends an offer, and leaves nothing of it in the input.
func (h *handover) cancel() {
	if h.state == offering {
		h.terminal.TakeBack()
	}
	h.resumeOutput()
}

func (h *handover) resumeOutput() {
	if h.resume != nil {
		h.resume()
		h.resume = nil
	}
}
