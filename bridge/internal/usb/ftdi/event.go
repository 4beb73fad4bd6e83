package ftdi

import (
	"slices"

	"github.com/serialspan/serialspan/bridge/line"
)

// EventKind says what has happened at the UART. Saved chips contain the numbers.
type EventKind uint8

// The kinds of events.
const (
	Opened       EventKind = 1 // the first program has opened the tty
	Closed       EventKind = 2 // the last one has closed it
	Written      EventKind = 3 // Data
	LineSet      EventKind = 4 // Line: a program has called tcsetattr
	Driven       EventKind = 5 // Mask and On: a program has set outputs
	Dropped      EventKind = 6 // the kernel switches both outputs off, probably for a close
	BreakChanged EventKind = 7 // IsBreak: a break begins or ends
)

// Event is something that the driver has done.
type Event struct {
	Kind     EventKind
	Data     []byte
	Line     line.Settings
	Mask, On line.ModemLines
	IsBreak  bool
}

// queued is an event that Done has not removed.
type queued struct {
	Event
	URB    uint32 // with the data
	IsOwed bool   // URB waits for its reply
}

// maxEvents is how many events may wait until IsFull.
const maxEvents = 1024

// push queues an event. A closed tty has none.
func (c *Chip) push(e Event) {
	if c.IsOpen() {
		c.state.Events = append(c.state.Events, queued{Event: e})
	}
}

// Next returns the oldest event, again and again until Done.
func (c *Chip) Next() (Event, bool) {
	c.isFirstReturned = len(c.state.Events) > 0
	if !c.isFirstReturned {
		return Event{}, false
	}
	return c.state.Events[0].Event, true
}

// Done removes the event that Next has returned. The driver sends more data only after that.
func (c *Chip) Done() {
	e := c.state.Events[0]
	c.state.Events = slices.Delete(c.state.Events, 0, 1)
	c.isFirstReturned = false
	if e.IsOwed {
		c.out = appendReply(c.out, retSubmit, e.URB, statusOK, len(e.Data))
	}
}

// IsFull reports whether so many events wait that the caller should not call Input.
func (c *Chip) IsFull() bool { return len(c.state.Events) >= maxEvents }

// Begin drops the events of all who have closed the tty so far: the caller has prepared the tty with
// an open of its own. Call it before Next.
func (c *Chip) Begin() {
	for c.hasClosed() {
		c.Done()
	}
	c.state.HasBegun = true
}

// hasClosed reports whether a Closed waits. Then the caller still serves the programs before it.
func (c *Chip) hasClosed() bool {
	return slices.ContainsFunc(c.state.Events, func(e queued) bool { return e.Kind == Closed })
}

// unlinkWrite takes back a bulk-OUT URB, and reports whether there was one. Its data are dropped
// unless Next has returned them.
func (c *Chip) unlinkWrite(number uint32) bool {
	at := slices.IndexFunc(c.state.Events, func(e queued) bool { return e.IsOwed && e.URB == number })
	if at == 0 && c.isFirstReturned {
		c.state.Events[0].IsOwed = false
	} else if at >= 0 {
		c.state.Events = slices.Delete(c.state.Events, at, at+1)
	}
	return at >= 0
}
