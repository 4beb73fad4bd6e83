package ftdi

import (
	"slices"

	"github.com/serialspan/serialspan/bridge/line"
)

// EventKind says what has happened at the UART. The numbers must not change, because Save stores them.
type EventKind uint8

// The kinds of events.
const (
	Opened       EventKind = 1 // the first program has opened the tty
	Closed       EventKind = 2 // the last program has closed the tty
	Written      EventKind = 3 // a program has written Data
	LineSet      EventKind = 4 // a program has called tcsetattr with the settings in Line
	Driven       EventKind = 5 // a program has set the outputs in Mask to the states in On
	Dropped      EventKind = 6 // the kernel has switched DTR and RTS off, probably because of a close
	BreakChanged EventKind = 7 // a break has begun or ended, as IsBreak says
)

// Event describes one action of the driver. Kind determines which of the other fields are set.
type Event struct {
	Kind     EventKind
	Data     []byte
	Line     line.Settings
	Mask, On line.ModemLines
	IsBreak  bool
}

// queued is an entry of the event queue. It stays there until Done removes it.
type queued struct {
	Event
	URB    uint32 // the number of the bulk-OUT URB that carried the data
	IsOwed bool   // that URB has not been completed yet
}

// maxEvents is the number of queued events at which IsFull returns true.
const maxEvents = 1024

// push queues an event. It drops the event if the tty is closed.
func (c *Chip) push(e Event) {
	if c.IsOpen() {
		c.state.Events = append(c.state.Events, queued{Event: e})
	}
}

// Next returns the oldest event, or false if there is none. It keeps returning the same event until Done
// is called.
func (c *Chip) Next() (Event, bool) {
	c.isFirstReturned = len(c.state.Events) > 0
	if !c.isFirstReturned {
		return Event{}, false
	}
	return c.state.Events[0].Event, true
}

// Done removes the event that Next has returned. For a Written event it also completes the URB, which
// lets the driver send more data.
func (c *Chip) Done() {
	e := c.state.Events[0]
	c.state.Events = slices.Delete(c.state.Events, 0, 1)
	c.isFirstReturned = false
	if e.IsOwed {
		c.out = appendReply(c.out, retSubmit, e.URB, statusOK, len(e.Data))
	}
}

// HasWrites reports whether a Written event is queued.
func (c *Chip) HasWrites() bool {
	return slices.ContainsFunc(c.state.Events, func(e queued) bool { return e.Kind == Written })
}

// IsFull reports whether so many events are queued that the caller should stop calling Input.
func (c *Chip) IsFull() bool { return len(c.state.Events) >= maxEvents }

// Begin drops all events up to the most recent close of the tty. They come from the caller, which opens
// the tty itself to configure it. Call Begin before the first Next.
func (c *Chip) Begin() {
	for c.hasClosed() {
		c.Done()
	}
	c.state.HasBegun = true
}

// hasClosed reports whether a Closed event is queued. In that case the caller is still serving a program
// that has already closed the tty.
func (c *Chip) hasClosed() bool {
	return slices.ContainsFunc(c.state.Events, func(e queued) bool { return e.Kind == Closed })
}

// unlinkWrite cancels a bulk-OUT URB, and reports whether it was pending. Its data is dropped, unless
// Next has already returned it.
func (c *Chip) unlinkWrite(number uint32) bool {
	at := slices.IndexFunc(c.state.Events, func(e queued) bool { return e.IsOwed && e.URB == number })
	if at == 0 && c.isFirstReturned {
		c.state.Events[0].IsOwed = false
	} else if at >= 0 {
		c.state.Events = slices.Delete(c.state.Events, at, at+1)
	}
	return at >= 0
}
