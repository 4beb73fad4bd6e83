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
	// maxPending limits the number of pending bulk-IN URBs, and of pending requests for the modem
	// inputs. The driver uses two bulk-IN URBs.
	maxPending = 16
	// maxChanges limits the number of modem input changes that are waiting for a bulk-IN URB.
	maxChanges = 64
	// inputsTimeout is how long after an open the chip may delay a request for the modem inputs while
	// they are still unknown. Responding "off" too early would make a UPS program assume a power
	// failure. The driver's own timeout is 5 s.
	inputsTimeout = 2 * time.Second
	// closeTimeout is how long the chip waits for the next step of a possible close. After that, it
	// treats the earlier steps as the program's own requests.
	closeTimeout = time.Second
)

// Chip is one emulated chip; see the package comment. It is not safe for concurrent use. Its times are
// on a monotonic clock that starts at 0 with New or Restore.
type Chip struct {
	identity        Identity
	state           state
	isFirstReturned bool   // Next has returned the first event in the queue
	out             []byte // replies that Output has yet to return
}

// state is the part of a Chip that Save stores. The field names are the keys of the stored format.
type state struct {
	Partial  []byte // the start of a command that has not arrived completely
	Reads    []urb  // the pending bulk-IN URBs, oldest first
	Events   []queued
	HasBegun bool
	IsOpen   bool

	Line     line.Settings
	IsStaged bool // a DATA or BAUD request has arrived, but not yet the FLOW request that ends a tcsetattr
	IsBreak  bool
	Latency  uint8

	Step     step
	SettleAt time.Duration // when to report Step as the program's own request; 0 if nothing is left to report

	Inputs   line.ModemLines   // the latest state of the modem inputs
	InputsBy time.Duration     // the deadline for responding to Polls; 0 if requests are not being delayed
	Polls    []urb             // delayed requests for Inputs
	Reported line.ModemLines   // the modem inputs in the last packet sent to the driver
	Changes  []line.ModemLines // changes of the inputs to send in the next packets
}

// New returns a chip that is about to be plugged in.
func New(identity Identity) *Chip {
	return &Chip{identity: identity, state: state{Line: line.Settings{Baud: 9600, DataBits: 8}, Latency: 1}}
}

// Save returns the chip's state, for Restore. Call Output first, because pending replies are not saved.
func (c *Chip) Save() ([]byte, error) { return canonical.Encoder().Marshal(c.state) }

// Restore returns a chip with the state that Save returned.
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

// Input processes bytes from the kernel, which may arrive in pieces of any size. Its errors wrap
// ErrProtocol. After an error, the caller must unplug the chip.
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

// Output returns the pending replies for the kernel. The slice is valid only until the next method call.
func (c *Chip) Output() []byte {
	out := c.out
	c.out = c.out[:0]
	return out
}

// Wake returns the time at which Tick must next be called, or 0 if no call is needed.
func (c *Chip) Wake() time.Duration {
	a, b := c.state.SettleAt, c.state.InputsBy
	if a == 0 || b == 0 {
		return a + b
	}
	return min(a, b)
}

// Tick handles the timeouts that have expired by now.
func (c *Chip) Tick(now time.Duration) {
	if at := c.state.SettleAt; at != 0 && now >= at {
		c.settle()
	}
	if at := c.state.InputsBy; at != 0 && now >= at {
		c.SetInputs(c.state.Inputs)
	}
}

// IsOpen reports whether a program has the tty open right now. The events from Next may lag behind this state.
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
		// The driver submits two bulk-IN URBs at an open. A single one does not prove an open, because
		// it may be a late URB from a tty that is closing.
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

// unlink cancels a URB. It is not an error if the URB has already been completed.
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
	if s.Step == stepNoFlow { // for a close, the kernel would also have sent MODEM, so this FLOW came from the program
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

// Receive passes bytes from the device to the program, and returns how many fit into the pending reads.
// If the program that they are meant for has closed the tty, it drops them and returns len(p).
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

// completeRead completes the oldest bulk-IN URB with data from p, and returns how many bytes fit. Each
// USB packet begins with two status bytes.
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

// SetInputs sets the modem inputs that TIOCMGET returns. Call it as soon as they are known.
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

// ReportInputs notifies the driver of a change of the modem inputs, after the bytes that Receive has
// accepted. The driver counts the change, wakes TIOCMIWAIT, and may hang up the tty.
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

// statusOf returns the modem status byte and the line status byte. The line status always shows an empty
// transmitter, because a write completes only after the caller has consumed its bytes.
func statusOf(on line.ModemLines) [statusSize]byte {
	status := [statusSize]byte{0x01, 0x60}
	for i, input := range [...]line.ModemLines{line.CTS, line.DSR, line.RI, line.DCD} {
		if on.Has(input) {
			status[0] |= 0x10 << i
		}
	}
	return status
}
