package device

import (
	"bytes"
	"sync"
	"time"

	"github.com/serialspan/serialspan/bridge/internal/dialogue/habit"
	"github.com/serialspan/serialspan/bridge/internal/kernel/standstill"
	"github.com/serialspan/serialspan/bridge/session"
)

// turn follows the latest write to the port and the device's response. It supplies the facts for session.KindFence and
// session.KindSilence. It outlives a session, because a response can. It is safe for concurrent use.
type turn struct {
	mu       sync.Mutex
	request  []byte // empty if it is longer than habit.MaxRequest
	syntax   habit.Syntax
	response habit.Response
	stage    stage

	head     []byte // the device's bytes since the write, while mayEcho is true
	mayEcho  bool
	echo     echo
	received int // the number of bytes since the write

	isForwarding bool // bytes have been read, and are not in the session yet
	wroteAt      time.Time
	activeAt     time.Time // the latest write or read

	// pulse runs while a response is due. A pause of this process must not count as the device's time.
	pulse standstill.Pulse
}

// stage says how far the device has responded to the latest write.
type stage uint8

const (
	unasked  stage = iota // nothing was written, or the device has sent more after its response and a silence
	awaited               // the response is incomplete
	answered              // the response is complete, but a prompt may follow
)

// echo says whether the adapter returns each request. Only that tells the response to a Modbus write from its echo.
type echo uint8

const (
	echoUnknown echo = iota
	echoes
	hasNoEcho
)

// learnEcho counts the copies of a Modbus write that has ended. One copy can also be the echo for an absent unit.
func (t *turn) learnEcho() {
	switch size := len(t.request); {
	case !t.response.IsLikeRequest():
	case t.received == 2*size:
		t.echo = echoes
	case t.received == size && t.echo == echoUnknown:
		t.echo = hasNoEcho
	}
}

// noteWrite records bytes that were written to the port.
func (t *turn) noteWrite(p []byte) {
	t.mu.Lock()
	defer t.mu.Unlock()

	t.learnEcho()
	t.received = 0
	t.request = t.request[:0]
	if len(p) <= habit.MaxRequest {
		t.request = append(t.request, p...)
	}
	t.syntax = habit.SyntaxAtEnd(p)
	t.response = habit.NewResponse(t.syntax, t.request)
	t.stage = awaited

	t.head = t.head[:0]
	t.mayEcho = len(t.request) > 0
	t.wroteAt = time.Now()
	t.activeAt = t.wroteAt
	t.pulse.Stop()
	if t.syntax != habit.Unknown {
		t.pulse.Start(session.ShortestSilence, session.MaxFenceTime)
	}
}

// beginRead records the device's bytes. It returns the silence before them if session.KindSilence must report it, and
// otherwise 0. Call endRead when they have been passed on.
func (t *turn) beginRead(p []byte) (silence time.Duration) {
	t.mu.Lock()
	defer t.mu.Unlock()

	now := time.Now()
	if silence = now.Sub(t.activeAt) - t.pulse.Missed(); silence < session.ShortestSilence {
		silence = 0
	}
	t.activeAt = now
	t.isForwarding = true
	t.received += len(p)

	switch {
	case t.stage == awaited:
		t.addToResponse(p, silence)
		return silence
	case t.stage == answered && silence > 0:
		t.stage = unasked
		if t.syntax != habit.Unknown {
			return silence
		}
	}
	return 0
}

func (t *turn) endRead() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.isForwarding = false
	t.activeAt = time.Now() // a wait for the session is not a silence of the device
}

func (t *turn) addToResponse(p []byte, silence time.Duration) {
	if t.syntax == habit.Unknown && len(t.head) == 0 && silence > 0 {
		t.mayEcho = false // an echo would have begun by now, and the response may be a copy of the request
	}
	if p = t.withoutEcho(p); len(p) == 0 {
		return
	}

	match := habit.Complete // only a silence shows where a response of an unknown syntax ends
	if t.syntax != habit.Unknown {
		_, match = t.response.Add(p)
	}
	if match == habit.Foreign {
		t.response.Reset()
	}
	if match == habit.Complete || t.response.EndsWithReturn(p) {
		t.stage = answered
		t.pulse.Stop()
	}
}

// withoutEcho returns the bytes that are known not to be the echo of the request. They may include earlier ones.
func (t *turn) withoutEcho(p []byte) []byte {
	if !t.mayEcho {
		return p
	}

	t.head = append(t.head, p...)
	rest, isEcho := bytes.CutPrefix(t.head, t.request)
	if !isEcho && bytes.HasPrefix(t.request, t.head) {
		return nil
	}

	t.mayEcho = false
	switch {
	case !isEcho:
		t.echo = hasNoEcho
	case !t.response.IsLikeRequest():
		t.echo = echoes
	case t.echo == hasNoEcho:
		return t.head
	}
	return rest
}

// left returns how much longer the device may need, if it has the time patience for the latest write. flags are the Bits
// of a session.KindFence.
func (t *turn) left(patience time.Duration, flags uint64) time.Duration {
	t.mu.Lock()
	defer t.mu.Unlock()

	left := patience - time.Since(t.wroteAt) + t.pulse.Missed()
	switch {
	case t.isForwarding:
		return time.Millisecond
	case t.stage != awaited && flags&session.FenceWholeTime == 0:
		return min(left, session.ShortestSilence-time.Since(t.activeAt))
	}
	return left
}

// hasUnasked reports whether the device has sent anything after its response to the latest write.
func (t *turn) hasUnasked() bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.stage == unasked && !t.activeAt.IsZero()
}
