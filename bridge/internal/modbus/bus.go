package modbus

import (
	"bytes"
	"cmp"
	"math"
	"slices"
	"time"
)

// Never is a time that does not come.
const Never = time.Duration(math.MaxInt64)

const (
	defaultTimeout = time.Second
	// leastPause is the standard's silence between frames above 19,200 bit/s.
	leastPause = 1750 * time.Microsecond
	// piecePause is the longest pause within a frame: an FTDI chip passes bytes on every 16 ms.
	piecePause = 20 * time.Millisecond
	// settleTime is the silence after a request without a good answer, so that the rest of a late
	// one can arrive. It also gives units the time to carry out a broadcast.
	settleTime = 100 * time.Millisecond
	// maxQueue bounds the waiting requests of one consumer.
	maxQueue = 256
	// maxHeard bounds the bytes in which an answer is searched: an echo, noise, and the answer.
	maxHeard = 3 * maxFrame
)

// Config describes a bus. The zero value works.
type Config struct {
	Baud    int           // bit/s; 0: sending takes no time
	Timeout time.Duration // from the end of a request to the begin of its answer; 0: 1 s
	Pause   time.Duration // silence before a request; at least 3.5 characters and 1.75 ms
	Echo    bool          // the bytes from the bus begin with the request
}

// wire returns how long n bytes take. The standard's characters have 11 bits.
func (c Config) wire(n int) time.Duration {
	if c.Baud <= 0 {
		return 0
	}
	return time.Duration(n) * 11 * time.Second / time.Duration(c.Baud)
}

func (c Config) pause() time.Duration { return max(c.Pause, c.wire(7)/2, leastPause) }

// frameEnd returns the silence after which no more bytes of a frame come.
func (c Config) frameEnd() time.Duration { return max(c.wire(7)/2, piecePause) }

// Request is a request of a consumer. C identifies consumers.
type Request[C comparable] struct {
	From   C
	Number uint64        // chosen by the consumer
	Frame  []byte        // IsFrame is true for it
	Until  time.Duration // it is sent before this time, or not at all; may be Never
}

// Outcome says how a request has ended.
type Outcome uint8

// The outcomes of a request.
const (
	Answered  Outcome = iota // also by an exception
	Broadcast                // it was sent, and no unit answers it
	TimedOut
	Damaged // bytes came, but with a wrong CRC
	Unsent  // it has expired, or the queue was full
)

// Result is the end of a request.
type Result[C comparable] struct {
	Request[C]
	Outcome Outcome
	Answer  []byte        // if Answered
	Took    time.Duration // since the request was written
}

// Bus is the queue of an RTU bus. One request at a time is on the wire, and consumers take turns.
// The zero value is ready. It is not safe for concurrent use.
type Bus[C comparable] struct {
	Config Config // may change between calls

	queues  [][]Request[C] // one for each consumer with waiting requests; the first has its turn
	results []Result[C]

	current  Request[C] // on the wire; its Frame is nil if there is none
	sent     time.Duration
	left     time.Duration // when the port last held bytes of it
	heard    []byte        // since sent
	lastByte time.Duration // when the bus was last busy
	quiet    time.Duration // how much silence the next request needs after lastByte
}

// Add queues a request.
func (b *Bus[C]) Add(r Request[C]) {
	at := slices.IndexFunc(b.queues, func(q []Request[C]) bool { return q[0].From == r.From })
	switch {
	case at < 0:
		b.queues = append(b.queues, []Request[C]{r})
	case len(b.queues[at]) < maxQueue:
		b.queues[at] = append(b.queues[at], r)
	default:
		b.results = append(b.results, Result[C]{Request: r, Outcome: Unsent})
	}
}

// Remove removes the waiting requests for which drop is true. They get no Result.
func (b *Bus[C]) Remove(drop func(Request[C]) bool) {
	for i, q := range b.queues {
		b.queues[i] = slices.DeleteFunc(q, drop)
	}
	b.queues = slices.DeleteFunc(b.queues, func(q []Request[C]) bool { return len(q) == 0 })
}

// Receive takes bytes from the bus. Those that answer no request are dropped.
func (b *Bus[C]) Receive(now time.Duration, p []byte) {
	if b.current.Frame == nil {
		if now >= b.lastByte+b.quiet {
			b.quiet = 0
		}
		b.lastByte, b.quiet = max(b.lastByte, now), max(b.quiet, b.Config.pause(), b.Config.frameEnd())
		return
	}
	b.lastByte = now
	b.heard = append(b.heard, p[:min(len(p), maxHeard-len(b.heard))]...)
	b.search(now)
}

// Delay says that the port has not passed the last request on yet. Its timeout begins again.
func (b *Bus[C]) Delay(now time.Duration) { b.left = now }

// Step ends the requests whose time is over, and sends the next one if the bus is free. send
// writes a frame in one piece; it returns false if it has written nothing. Step returns the
// requests that have ended since its last call, and when to call it again. That time may be Never,
// and it is not after now if send has failed. Call Step after Add and Receive too.
func (b *Bus[C]) Step(now time.Duration, send func(Request[C]) bool) (ended []Result[C], wake time.Duration) {
	if b.current.Frame != nil {
		b.search(now)
	}
	if b.current.Frame != nil && now >= b.timeoutAt() {
		b.timeOut(now)
	}
	wake = Never
	b.Remove(func(r Request[C]) bool {
		if r.Until > now {
			wake = min(wake, r.Until)
			return false
		}
		b.results = append(b.results, Result[C]{Request: r, Outcome: Unsent})
		return true
	})
	if b.current.Frame == nil && len(b.queues) > 0 && now >= b.lastByte+b.quiet && send(b.queues[0][0]) {
		b.begin(now)
	}
	switch silent := b.lastByte + b.Config.frameEnd(); {
	case b.current.Frame != nil && len(b.heard) > 0 && silent > now:
		wake = min(wake, b.timeoutAt(), silent)
	case b.current.Frame != nil:
		wake = min(wake, b.timeoutAt())
	case len(b.queues) > 0:
		wake = min(wake, b.lastByte+b.quiet)
	}
	ended, b.results = b.results, nil
	return ended, wake
}

// begin notes that the first request was sent. Its consumer's turn is over.
func (b *Bus[C]) begin(now time.Duration) {
	b.current, b.sent, b.left, b.heard = b.queues[0][0], now, now, b.heard[:0]
	if b.queues[0] = b.queues[0][1:]; len(b.queues[0]) == 0 {
		b.queues = b.queues[1:]
	}
	if IsBroadcast(b.current.Frame) {
		b.lastByte = now + b.Config.wire(len(b.current.Frame))
		b.end(now, Broadcast, nil)
	}
}

// end ends the request on the wire. Its consumer gets behind all that wait now.
func (b *Bus[C]) end(now time.Duration, outcome Outcome, answer []byte) {
	b.results = append(b.results, Result[C]{b.current, outcome, slices.Clone(answer), now - b.sent})
	if at := slices.IndexFunc(b.queues, func(q []Request[C]) bool { return q[0].From == b.current.From }); at >= 0 {
		its := b.queues[at]
		b.queues = append(slices.Delete(b.queues, at, at+1), its)
	}
	b.current, b.quiet = Request[C]{}, b.Config.pause()
	if outcome != Answered {
		b.quiet = max(b.quiet, settleTime)
	}
}

// timeoutAt is later by the time that the bytes so far took: an answer that has begun may end.
func (b *Bus[C]) timeoutAt() time.Duration {
	return b.left + cmp.Or(b.Config.Timeout, defaultTimeout) + b.Config.wire(len(b.current.Frame)+len(b.heard))
}

func (b *Bus[C]) timeOut(now time.Duration) {
	outcome := TimedOut
	if p := b.afterEcho(); len(p) >= minFrame && !IsFrame(p) {
		outcome = Damaged
	}
	b.lastByte = now
	b.end(now, outcome, nil)
}

// afterEcho returns the bytes that may hold the answer.
func (b *Bus[C]) afterEcho() []byte {
	if !b.Config.Echo {
		return b.heard
	}
	_, after, _ := bytes.Cut(b.heard, b.current.Frame)
	return after
}

// search ends the request on the wire if its answer is whole. It skips bytes before the answer,
// such as the noise of a transceiver that switches on.
func (b *Bus[C]) search(now time.Duration) {
	request, silent, damaged := b.current.Frame, now >= b.lastByte+b.Config.frameEnd(), false
	for p := b.afterEcho(); len(p) >= minFrame; p = p[1:] {
		if !mayAnswer(request, p) {
			continue
		}
		size := answerSize(p)
		switch {
		case size == sizeUnknown && !silent, size > len(p):
			return // the data of this frame could look like another frame
		case size == sizeUnknown:
			size = len(p)
		case !bytes.HasPrefix(p, request): // an echo is no damaged answer: the answer may follow
			damaged = true
		}
		if IsFrame(p[:size]) {
			b.end(now, Answered, p[:size])
			return
		}
	}
	if damaged && silent {
		b.end(now, Damaged, nil)
	}
}
