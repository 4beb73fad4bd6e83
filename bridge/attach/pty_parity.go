package attach

import (
	"cmp"
	"fmt"
	"time"

	"github.com/serialspan/serialspan/bridge/internal/pty"
	"github.com/serialspan/serialspan/bridge/line"
	"github.com/serialspan/serialspan/registry/naming"
)

// parityMemory is how long the parity of a closed application stays a problem. A person looks at
// the status after a program has failed.
const parityMemory = 10 * time.Minute

// parityWish is a sign that an application wants parity, which a PTY does not pass on.
type parityWish struct {
	line   line.Settings // with the wanted parity; zero: there is no sign
	closed time.Time     // zero: the application has the PTY open
}

// noteParity updates the wish by an event. Some applications restore the modes before they close, so
// only the settings of the next application end a wish.
func (t *attachment) noteParity(e pty.Event, changed bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	switch {
	case e.WantedParity != line.ParityNone:
		t.parity = parityWish{line: e.Line}
		t.parity.line.Parity = e.WantedParity
	case changed && !t.parity.closed.IsZero():
		t.parity = parityWish{}
	}
	if e.What.Has(pty.Closed) && t.parity.closed.IsZero() {
		t.parity.closed = time.Now()
	}
}

// parityProblem returns "cause; what to do" if the device lacks the parity that an application
// wants. Otherwise it returns "".
func (t *attachment) parityProblem() string {
	t.mu.Lock()
	wish, u := t.parity, t.use
	t.mu.Unlock()
	if wish.line.IsZero() || !wish.closed.IsZero() && time.Since(wish.closed) > parityMemory {
		return ""
	}
	device := cmp.Or(t.spec.Line, t.attacher.memory.line(t.spec.Device))
	if u != nil {
		if seen := u.View(); seen.Has {
			device = cmp.Or(seen.Line, device)
		}
	}
	if device.IsZero() || device.Parity == wish.line.Parity {
		return ""
	}
	place := "the device's rule"
	if !t.spec.Line.IsZero() {
		place = "the attachment"
	}
	names := [...]string{line.ParityNone: "no", line.ParityOdd: "odd", line.ParityEven: "even", line.ParityMark: "mark", line.ParitySpace: "space"}
	wish.line.DataBits = device.DataBits
	return fmt.Sprintf("its program wants %s parity, but the device has %s parity, and a PTY cannot change that; set line: %v (or with 7 data bits) in %s, or attach it with --usb, or start the program by: serialspan run %s -- PROGRAM",
		names[wish.line.Parity], names[device.Parity], wish.line, place, naming.ShellWord(t.spec.Device))
}
