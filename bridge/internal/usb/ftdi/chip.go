package ftdi

import (
	"bytes"
	"fmt"
	"slices"
	"time"

	"github.com/serialspan/serialspan/bridge/line"
	"github.com/serialspan/serialspan/mesh/canonical"
)

const (
	// maxPending bounds the bulk-IN URBs, and the requests for the inputs. The driver has two.
	maxPending = 16
	// maxChanges bounds the changes of the inputs that wait for a URB.
	maxChanges = 64
	// inputsTimeout is how long after an open a request for the inputs may wait until they are
	// known. A UPS program takes inputs that are off for a power failure. The driver waits 5 s.
	inputsTimeout = 2 * time.Second
	// closeTimeout is how long a step of a close may take until the steps before count as the
	// program's.
	closeTimeout = time.Second
)

// Chip is one chip; see the package comment. It is not safe for concurrent use. Times are those of
// any monotonic clock that starts at 0 with New or Restore.
type Chip struct {
	identity        Identity
	state           state
	isFirstReturned bool   // Next has returned the first event
	out             []byte // replies
}

// state is what Save keeps. The names of its fields are the keys.
type state struct {
	Partial  []byte // the beginning of a command
	Reads    []urb  // bulk-IN, the oldest first
	Events   []queued
	HasBegun bool
	IsOpen   bool

	Line     line.Settings
	IsStaged bool // DATA or BAUD came, and their FLOW did not
	IsBreak  bool
	Latency  uint8

	Step     step
	SettleAt time.Duration // when Step counts as the program's; 0: it has been reported

	Inputs   line.ModemLines   // the latest
	InputsBy time.Duration     // until when Polls wait; 0: they do not
	Polls    []urb             // requests for Inputs
	Reported line.ModemLines   // the inputs in the last packet
	Changes  []line.ModemLines // for the next packets
}

// New returns a chip that is about to be plugged in.
func New(identity Identity) *Chip {
	return &Chip{identity: identity, state: state{Line: line.Settings{Baud: 9600, DataBits: 8}, Latency: 1}}
}

// Save returns the chip's state, for Restore. The caller has taken the Output.
func (c *Chip) Save() ([]byte, error) { return canonical.Encoder().Marshal(c.state) }

// Restore returns a chip that goes on where a saved one ended.
func Restore(identity Identity, saved []byte) (*Chip, error) {
	c := &Chip{identity: identity}
	decoder := canonical.Decoder(canonical.Limits{Levels: 8, Elements: 4 * maxEvents, Pairs: 64})
	if err := decoder.Unmarshal(saved, &c.state); err != nil {
		return nil, fmt.Errorf("restore USB chip: %w", err)
	}
	if slices.ContainsFunc(c.state.Reads, func(u urb) bool { return u.Length < packetSize }) {
		return nil, fmt.Errorf("restore USB chip: %w: a read is shorter than a packet", ErrProtocol)
	}
	if c.state.SettleAt != 0 {
		c.state.SettleAt = closeTimeout
	}
	if c.state.InputsBy != 0 {
		c.state.InputsBy = inputsTimeout
	}
	return c, nil
}

// Input takes bytes from the kernel, in pieces of any size. After an error, which wraps ErrProtocol,
// the caller unplugs the chip.
func (c *Chip) Input(now time.Duration, p []byte) error {
	if len(c.state.Partial) > 0 {
		p = append(c.state.Partial, p...)
	}
	for {
		cmd, size, err := decode(p)
		if err != nil {
			return err
		}
		if size == 0 {
			c.state.Partial = append(c.state.Partial[:0], p...)
			return nil
		}
		c.execute(now, cmd)
		p = p[size:]
	}
}

// Output returns the bytes for the kernel. They are valid until the next call of a method.
func (c *Chip) Output() []byte {
	out := c.out
	c.out = c.out[:0]
	return out
}

// Wake returns when to call Tick; 0: never.
func (c *Chip) Wake() time.Duration {
	a, b := c.state.SettleAt, c.state.InputsBy
	if a == 0 || b == 0 {
		return a + b
	}
	return min(a, b)
}

// Tick ends the waits that are over.
func (c *Chip) Tick(now time.Duration) {
	if at := c.state.SettleAt; at != 0 && now >= at {
		c.settle()
	}
	if at := c.state.InputsBy; at != 0 && now >= at {
		c.SetInputs(c.state.Inputs)
	}
}

// IsOpen reports whether a program has the tty open now. The events may be behind.
func (c *Chip) IsOpen() bool { return c.state.IsOpen }

func (c *Chip) execute(now time.Duration, cmd command) {
	s := &c.state
	isBulkIn := cmd.endpoint == endpointIn && cmd.isIn
	switch {
	case cmd.isUnlink:
		c.unlink(cmd)
	case cmd.endpoint == 0:
		c.control(now, cmd)
	case isBulkIn && cmd.Length >= packetSize && len(s.Reads) < maxPending:
		// The driver submits two at an open. A single one may be a late one of a closing tty.
		s.Reads = append(s.Reads, cmd.urb)
		if !s.IsOpen && len(s.Reads) > 1 {
			c.open(now)
		}
		c.sendChanges()
	case cmd.endpoint == endpointOut && !cmd.isIn && s.IsOpen:
		c.endSteps()
		if s.IsStaged {
			c.reportLine()
		}
		s.Events = append(s.Events, queued{Event: Event{Kind: Written, Data: bytes.Clone(cmd.data)}, URB: cmd.Number, IsOwed: true})
	default:
		c.out = appendReply(c.out, retSubmit, cmd.Number, statusStall, 0)
	}
}

// unlink takes back a URB. A URB that has its reply already is no error.
func (c *Chip) unlink(cmd command) {
	s := &c.state
	isTarget := func(u urb) bool { return u.Number == cmd.target }
	isRead, isPoll := slices.ContainsFunc(s.Reads, isTarget), slices.ContainsFunc(s.Polls, isTarget)
	s.Reads = slices.DeleteFunc(s.Reads, isTarget)
	s.Polls = slices.DeleteFunc(s.Polls, isTarget)
	status := int32(statusOK)
	if isRead || isPoll || c.unlinkWrite(cmd.target) {
		status = statusUnlinked
	}
	c.out = appendReply(c.out, retUnlink, cmd.Number, status, 0)
	if isRead {
		c.close()
	}
}

func (c *Chip) open(now time.Duration) {
	s := &c.state
	s.IsOpen = true
	s.Step = stepOpened
	s.IsStaged = false
	c.push(Event{Kind: Opened})
	if s.HasBegun {
		s.InputsBy = now + inputsTimeout
	}
}

func (c *Chip) close() {
	s := &c.state
	if s.Step == stepNoFlow { // the kernel would have sent MODEM too
		c.settle()
	}
	c.push(Event{Kind: Closed})
	s.IsOpen = false
	s.IsBreak = false
	s.Step = stepNone
	s.SettleAt = 0
	s.Changes = nil
	c.SetInputs(s.Inputs)
}

// Receive gives bytes of the device to the program, and returns how many fit now. It drops all if
// the program for which they are has closed the tty.
func (c *Chip) Receive(p []byte) int {
	if !c.IsOpen() || c.hasClosed() {
		return len(p)
	}
	n := 0
	for n < len(p) && len(c.state.Reads) > 1 {
		n += c.completeRead(p[n:])
	}
	return n
}

// completeRead completes the oldest bulk-IN URB, and returns how many bytes of p fit. Each packet
// begins with the status.
func (c *Chip) completeRead(p []byte) int {
	const room = packetSize - statusSize
	read := c.state.Reads[0]
	c.state.Reads = slices.Delete(c.state.Reads, 0, 1)
	p = p[:min(len(p), int(min(read.Length, maxTransfer))/packetSize*room)]
	packets := max(1, (len(p)+room-1)/room)
	c.out = appendReply(c.out, retSubmit, read.Number, statusOK, len(p)+packets*statusSize)
	status := statusOf(c.state.Reported)
	for i := range packets {
		c.out = append(append(c.out, status[:]...), p[i*room:min(len(p), (i+1)*room)]...)
	}
	return len(p)
}

// SetInputs sets the inputs that TIOCMGET returns. Call it as soon as they are known.
func (c *Chip) SetInputs(on line.ModemLines) {
	s := &c.state
	s.Inputs = on
	s.InputsBy = 0
	status := statusOf(on)
	for _, poll := range s.Polls {
		c.completeControl(poll, status[:])
	}
	s.Polls = nil
}

// ReportInputs tells the driver a change of the inputs, after the bytes that Receive has taken. The
// driver counts it, wakes TIOCMIWAIT, and may hang up.
func (c *Chip) ReportInputs(on line.ModemLines) {
	s := &c.state
	last := s.Reported
	if len(s.Changes) > 0 {
		last = s.Changes[len(s.Changes)-1]
	}
	on &^= line.ModemOutputs
	if on == last || !c.IsOpen() || c.hasClosed() {
		return
	}
	s.Changes = append(s.Changes[:min(len(s.Changes), maxChanges-1)], on)
	c.sendChanges()
}

func (c *Chip) sendChanges() {
	for s := &c.state; len(s.Changes) > 0 && len(s.Reads) > 1; s.Changes = slices.Delete(s.Changes, 0, 1) {
		s.Reported = s.Changes[0]
		c.completeRead(nil)
	}
}

const statusSize = 2

// statusOf returns the modem status and the line status. The transmitter is always empty: a write
// completes only when the caller has taken its bytes.
func statusOf(on line.ModemLines) [statusSize]byte {
	status := [statusSize]byte{0x01, 0x60}
	for i, input := range [...]line.ModemLines{line.CTS, line.DSR, line.RI, line.DCD} {
		if on.Has(input) {
			status[0] |= 0x10 << i
		}
	}
	return status
}
