package ash

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/serialspan/serialspan/bridge/session"
	"github.com/serialspan/serialspan/mesh/canonical"
)

// Saved states are CBOR, with the names of the fields as keys. The next process may be of a different
// release, so do not rename those fields.

// maxSaved limits the size of a saved state. It allows for a full backlog, with room for larger
// windows.
const maxSaved = 4 * maxBacklog

var (
	encoding = canonical.Encoder()
	decoding = canonical.Decoder(canonical.Limits{Levels: 6, Elements: 1 << 17, Pairs: 32})
)

func encode(state any) []byte {
	saved, err := encoding.Marshal(state)
	if err != nil {
		panic(err) // numbers and bytes always encode
	}
	return saved
}

func decode(saved []byte, state any) error {
	if len(saved) > maxSaved {
		return fmt.Errorf("%d bytes exceed the limit of %d", len(saved), maxSaved)
	}
	return decoding.Unmarshal(saved, state)
}

type savedNear struct {
	State nearState
	Now   time.Duration
}

// Save returns the state for RestoreHostSide. The session must have accepted all queued messages.
func (h *HostSide) Save(now time.Duration) []byte { return encode(savedNear{h.s, now}) }

// RestoreHostSide restores a HostSide from the result of Save. pause is the time since Save. The caller's clock
// must continue from the returned time.
func RestoreHostSide(saved []byte, pause time.Duration) (h *HostSide, now time.Duration, err error) {
	var from savedNear
	if err = decode(saved, &from); err == nil && !from.isValid() {
		err = errors.New("it has invalid values")
	}
	if err != nil {
		return nil, 0, fmt.Errorf("restore Zigbee assist: %w", err)
	}
	now = from.Now + pause
	h = &HostSide{s: from.State, unreadSince: from.Now, unreadUntil: now + unreadTime}
	// No process has read from the host during the pause, so its timeouts start again.
	h.s.Heard = now
	h.s.EndBy = now + endingTimeout
	for _, p := range h.s.Backlog {
		h.s.backlogSize += len(p) + frameCost
	}
	return h, now, nil
}

func (n *savedNear) isValid() bool {
	s := &n.State
	if w := s.Commands.Waiting; w != nil && (s.Mode != modeOn || !isEZSP(w.Frame)) {
		return false
	}
	return s.Mode <= modeFailed && s.End.isValid() && allEZSP(s.Backlog) && n.Now >= 0
}

// handover is the saved state of a run that was still active when the owner's session ended.
type handover struct {
	Run     run
	Records []record // the records that the consumer may not have received
}

// Handover returns the state that Adopt needs to continue the run in another session, or nil if there
// is no run. Afterwards the caller must not write any more bytes from h to the stick.
func (h *StickSide) Handover() []byte {
	if !h.on {
		return nil
	}
	state := handover{Run: h.run}
	for _, k := range h.unacknowledged {
		state.Records = append(state.Records, k.record)
	}
	for _, m := range h.outbox {
		if m.record != nil {
			state.Records = append(state.Records, *m.record)
		}
	}
	return encode(state)
}

// Adopt handles a KindZigbeeAdopt. saved is the last result of Handover for this stick. It must be nil
// if there is none, or if any byte was written to the stick since.
func (h *StickSide) Adopt(now time.Duration, c session.Control, saved []byte) {
	hasNothingToAdopt := c.Number == 0 && saved == nil
	if h.on || hasNothingToAdopt || len(h.outbox) >= 2*maxOutbox {
		return
	}

	var from handover
	err := decode(saved, &from)
	lacking, ok := from.since(c.Bits)
	isSameRun := c.Number != 0 && c.Number == from.Run.ID
	if err != nil || !ok || !isSameRun {
		h.sendControl(session.Control{Kind: session.KindZigbeeLost})
		return
	}

	h.on = true
	h.resetRequested = false
	h.run = from.Run
	h.fromStick = splitter{}
	h.sendControl(session.Control{Kind: session.KindZigbeeAdopted, Number: h.run.LastTaken})
	for _, r := range lacking {
		h.outbox = append(h.outbox, message{record: &r})
	}

	// The deadline of a command in flight was on a different clock, so the command is not
	// retransmitted. The NAK makes the stick retransmit its own frames now, and they acknowledge that
	// command.
	h.repeatUntil = now - 1
	h.run.End.RepeatAt = Never
	h.run.End.Rejecting = false
	h.toStick = append(h.toStick, cancel)
	h.run.End.reject(&h.toStick)
}

// since returns the records from number count on. It returns false if a record is missing, or if s is
// not valid.
func (s *handover) since(count uint64) ([]record, bool) {
	lacking := s.Run.Count - count
	if count > s.Run.Count || lacking > uint64(len(s.Records)) || !s.Run.End.isValid() {
		return nil, false
	}
	records := s.Records[len(s.Records)-int(lacking):]
	return records, !slices.ContainsFunc(records, func(r record) bool { return !isEZSP(r.Frame) })
}
