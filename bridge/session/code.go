package session

import "fmt"

// Code says why a session ended or was refused. It implements error, so that a caller can test
// errors.Is(err, session.CodeBusy). Numbers are never changed or reused. Unknown codes are kept
// unchanged.
type Code uint64

// The codes of CLOSE.
const (
	CodeNormal       Code = 1  // the other side no longer needs the session
	CodeNotFound     Code = 2  // the owner has no device of that name
	CodeBusy         Code = 3  // another consumer holds the device; the text says which
	CodeKicked       Code = 4  // another consumer took the device; the text says which
	CodeGone         Code = 5  // the device is unplugged or failed
	CodeRefused      Code = 6  // this consumer may not open the device
	CodeProtocol     Code = 7  // the receiver of this CLOSE has violated the protocol
	CodeShuttingDown Code = 8  // the other side's agent is stopping
	CodeCannotResume Code = 9  // the session cannot continue: it has expired, its rule has changed, or an offset is invalid
	CodeMoved        Code = 10 // the device is now plugged into another host; the text says which
	CodeRemoved      Code = 11 // one of the two hosts was removed from the cluster
	CodeWithdrawn    Code = 12 // the owner's configuration does not publish the device any more
	CodeFull         Code = 13 // the owner has too many sessions; the text names the limit
	CodeOccupied     Code = 14 // another program on the owner's host has the port open; the text says which
)

var codeTexts = map[Code]string{
	CodeNormal:       "closed",
	CodeNotFound:     "device not found",
	CodeBusy:         "device is busy",
	CodeKicked:       "device was taken by another consumer",
	CodeGone:         "device is gone",
	CodeRefused:      "access refused",
	CodeProtocol:     "protocol violation",
	CodeShuttingDown: "agent is shutting down",
	CodeCannotResume: "session cannot be resumed",
	CodeMoved:        "device is plugged into another host",
	CodeRemoved:      "host was removed from the cluster",
	CodeWithdrawn:    "device is no longer published",
	CodeFull:         "too many sessions",
	CodeOccupied:     "device is being used by another program on its host",
}

// Error returns what the code means.
func (c Code) Error() string {
	if text, ok := codeTexts[c]; ok {
		return text
	}
	return fmt.Sprintf("closed with code %d", uint64(c))
}

// CloseError says that one side ended the session, and why. It unwraps to its Code.
type CloseError struct {
	Code Code
	// Text adds details for people, for example who holds the device. At most MaxText
	// bytes; may be empty.
	Text string
	// Remote is true when the other side ended the session. It is not on the wire.
	Remote bool
	// KeepsPlace applies to CodeBusy. It means that the owner keeps the consumer's place in the queue
	// for PlaceKept, even if the consumer does not retry. When the device becomes free, the consumer
	// must send an OPEN within a few seconds.
	KeepsPlace bool
	// IsQueued applies to CodeBusy. It means that the consumer waits for its turn under "busy: wait".
	IsQueued bool
	// TurnMillis applies to CodeBusy. If it is not 0, the device is a printer that an OPEN with TakeNormal gets once the
	// holder has paused for TurnPause. It says how long a new program may wait for that.
	TurnMillis uint64
	// HasDied applies to CodeNormal. It means that the consumer's process has ended without closing the session, and its
	// agent has sent the CLOSE instead. The controls of the program's close are then missing.
	HasDied bool
	// Device is the device name that the consumer requested. It is set only if the owner refused the
	// OPEN, and is not on the wire.
	Device string
}

// Error names the side that closed and why.
func (e *CloseError) Error() string {
	side := "this side"
	if e.Remote {
		side = "the other side"
	}
	if e.Text == "" {
		return fmt.Sprintf("session closed by %s: %v", side, e.Code)
	}
	return fmt.Sprintf("session closed by %s: %v: %s", side, e.Code, e.Text)
}

// Unwrap returns the Code.
func (e *CloseError) Unwrap() error { return e.Code }
