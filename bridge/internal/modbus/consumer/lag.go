package consumer

import (
	"time"

	"github.com/serialspan/serialspan/bridge/internal/modbus"
)

const (
	// ShortestTimeout is the shortest timeout of common Modbus programs, that of libmodbus.
	ShortestTimeout = 500 * time.Millisecond
	// Reaction is the time within which a program that waits for a response reads it, even on a busy host.
	Reaction = 50 * time.Millisecond
	// inStepProof is the number of ordinary exchanges after which a program counts as in step, if it paused before the
	// last one. Without a pause, a program that is behind also waits for each response, so its exchanges look ordinary.
	inStepProof = 3
	// unpausedProof replaces inStepProof for a program that never pauses. It exceeds the requests of a usual poll cycle.
	unpausedProof = 200
)

// Lag follows the requests and responses of an RTU program on a device without "protocol: modbus". It detects that
// the program is behind: it has timed out, and now reads each response as that to its next request.
//
// Lag assumes that the program reads one response after each request, unless it times out. A response that arrives
// while the program is not waiting therefore stays in its input, until the next request or a flush.
//
// The zero value is ready. A Lag is not safe for concurrent use.
type Lag struct {
	received modbus.ResponseCounter

	isWaiting   bool // the program has not read a response since its latest request
	requestAt   time.Time
	hadPause    bool      // the latest request came at least Reaction after a response
	sawOutage   bool      // there was an outage since requestAt
	respondedAt time.Time // zero if no response has arrived since requestAt
	isPresumed  bool      // the last response counts as unread only because an outage has delayed it

	abandoned int // requests whose responses may still arrive, although the program no longer waits for them
	unread    int // responses in the program's input
	inStep    int // ordinary exchanges since the last sign of lag
	isBehind  bool
}

// IsBehind reports whether the program seems to be one or more responses behind.
func (l *Lag) IsBehind() bool { return l.isBehind }

// IsIdleSince reports whether the last event was a response, which arrived no later than t.
func (l *Lag) IsIdleSince(t time.Time) bool {
	return !l.isWaiting && !l.respondedAt.IsZero() && !l.respondedAt.After(t)
}

// NoteRequest records a request that expects a response. isPreviousInTransit says that the previous request is not
// known to have reached the device.
func (l *Lag) NoteRequest(now time.Time, isPreviousInTransit bool) {
	hadResponse := !l.respondedAt.IsZero()
	hadPause := hadResponse && now.Sub(l.respondedAt) >= Reaction
	switch {
	case l.isWaiting:
		l.abandoned++
		if !l.isBehind {
			l.inStep = 0
		}
	case l.isPresumed && !hadPause: // the program has a long timeout, and was still waiting
		l.NoteEmptyInput()
	case hadResponse && isPreviousInTransit && l.abandoned > 0:
		// That response belonged to an earlier request. This is the only sign if the program never pauses.
		l.fallBehind()
	}

	l.isWaiting = l.unread == 0
	if l.unread > 0 {
		l.unread--
		l.abandoned++
	}
	l.requestAt = now
	l.hadPause = hadPause
	l.respondedAt = time.Time{}
	l.sawOutage = false
	l.isPresumed = false
}

// NoteOutage records that the device is unreachable.
func (l *Lag) NoteOutage() { l.sawOutage = true }

// NoteReceived records bytes that were delivered to the program, and reports whether they complete a response.
func (l *Lag) NoteReceived(now time.Time, p []byte) bool {
	count := l.received.Add(p)
	for range count {
		l.noteResponse(now)
	}
	return count > 0
}

func (l *Lag) noteResponse(now time.Time) {
	wasWaiting := l.isWaiting
	l.isWaiting = false
	l.respondedAt = now
	// A program that sleeps after a timeout sends nothing that would reveal the timeout.
	l.isPresumed = wasWaiting && l.sawOutage && now.Sub(l.requestAt) >= ShortestTimeout

	switch {
	case l.isPresumed:
		l.unread++
		l.fallBehind()
	case wasWaiting:
		l.inStep++
		if (l.hadPause && l.inStep >= inStepProof) || l.inStep >= unpausedProof {
			l.abandoned = 0
			l.isBehind = false
		}
	case l.abandoned > 0: // otherwise the frame is an echo, or is meant for another master
		l.abandoned--
		l.unread++
		l.fallBehind()
	}
}

func (l *Lag) fallBehind() {
	l.isBehind = true
	l.inStep = 0
}

// NoteEmptyInput records that the program has flushed its input, or has read all of it.
func (l *Lag) NoteEmptyInput() {
	l.unread = 0
	l.isPresumed = false
	l.isBehind = false
}
