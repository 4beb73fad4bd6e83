package ptyport

import (
	"cmp"
	"fmt"
	"sync"
	"time"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/bridge/internal/kernel/pty"
	"github.com/serialspan/serialspan/bridge/line"
	"github.com/serialspan/serialspan/mesh/problem"
	"github.com/serialspan/serialspan/registry/naming"
)

// parityRetention is how long a parity mismatch is still reported after the program has closed the PTY.
// Operators usually check the status only after a program has failed.
const parityRetention = 10 * time.Minute

// restoreTime is the longest time that a program is assumed to take between restoring the original modes
// and closing the PTY.
const restoreTime = 2 * time.Second

// parityRequest records evidence that a program wants parity, which a PTY cannot pass on to the device.
// It is safe for concurrent use.
type parityRequest struct {
	received sample // the device's bytes since the request began

	mu        sync.Mutex
	line      line.Settings // the settings with the wanted parity; zero if there is no request
	withdrawn time.Time     // when the modes stopped showing the request; zero while they show it
	closed    time.Time     // when the program closed the PTY; zero while it is open
}

// note updates the request from a PTY event. A program that withdraws its request and keeps running has
// only tried that parity, as gpsd does. A program that withdraws it and then closes the PTY has only
// restored the original modes, as mbpoll does. In that case the request is kept until the next program
// sets the line.
func (w *parityRequest) note(e pty.Event, changed bool) {
	w.mu.Lock()
	defer w.mu.Unlock()

	switch {
	case e.WantedParity != line.ParityNone:
		wanted := e.Line
		wanted.Parity = e.WantedParity
		if wanted != w.line {
			w.received.clear()
		}
		w.line = wanted
		w.withdrawn = time.Time{}
		w.closed = time.Time{}
	case changed && !w.closed.IsZero():
		w.line = line.Settings{}
	case w.withdrawn.IsZero():
		w.withdrawn = time.Now()
	}

	if e.What.Has(pty.Closed) && w.closed.IsZero() {
		w.closed = time.Now()
		if !w.withdrawn.IsZero() && w.closed.Sub(w.withdrawn) > restoreTime {
			w.line = line.Settings{}
		}
	}
}

// current returns the line settings with the wanted parity, or zero if there is no current request.
func (w *parityRequest) current() line.Settings {
	w.mu.Lock()
	defer w.mu.Unlock()
	isWithdrawn := w.closed.IsZero() && !w.withdrawn.IsZero()
	isExpired := !w.closed.IsZero() && time.Since(w.closed) > parityRetention
	if isWithdrawn || isExpired {
		return line.Settings{}
	}
	return w.line
}

// parityProblem returns a problem if the device lacks the parity that a program wants. Otherwise it returns the zero
// value.
func (p *Port) parityProblem() problem.Problem {
	wanted := p.parity.current()
	if wanted.IsZero() {
		return problem.Problem{}
	}
	device := p.untouchedLine()
	if u := p.Terminal.Use(); u != nil {
		if seen := u.View(); seen.Has {
			device = cmp.Or(seen.Line, device)
		}
	}
	if device.IsZero() {
		return problem.Problem{}
	}

	// The only sign of even parity is INPCK, which kplex and INDI also set at 8N1.
	works := p.parity.received.looksValid(device.Parity)
	if device.Parity == wanted.Parity || (wanted.Parity == line.ParityEven && works) {
		return problem.Problem{}
	}
	return describeParity(p.attachment.Spec, wanted, device, p.untouchedLine())
}

// describeParity returns the problem of a device whose parity differs from the one that a program wants. configured
// holds the line settings of the attachment or the rule, or zero.
func describeParity(spec client.AttachmentSpec, wanted, device, configured line.Settings) problem.Problem {
	place := "the device's rule"
	if !spec.Line.IsZero() {
		place = "the attachment"
	}
	names := [...]string{line.ParityNone: "no", line.ParityOdd: "odd", line.ParityEven: "even", line.ParityMark: "mark", line.ParitySpace: "space"}
	if !configured.IsZero() && configured.Parity == wanted.Parity {
		return problem.Problem{
			Code: problem.AttachmentParity,
			Cause: fmt.Sprintf("its program wants %s parity, but the device has %s parity, although %s sets it",
				names[wanted.Parity], names[device.Parity], place),
			Next: "unless another program or a Modbus rule has chosen that, the port's driver lacks the parity, " +
				"so use a different adapter or UART (on a Raspberry Pi, the full UART)",
		}
	}
	wanted.DataBits = device.DataBits
	next := fmt.Sprintf("set line: %v (or with 7 data bits) in %s, or attach it with --usb, or start the program with: serialspan run %s -- PROGRAM",
		wanted, place, naming.ShellWord(spec.Device))
	if wanted.Parity == line.ParityEven {
		return problem.Problem{
			Code:  problem.AttachmentParity,
			Cause: fmt.Sprintf("its program may want even parity, but the device has %s parity, and a PTY cannot change that", names[device.Parity]),
			Next:  fmt.Sprintf("if the program is set to even parity and gets no valid data, %s", next),
		}
	}
	return problem.Problem{
		Code: problem.AttachmentParity,
		Cause: fmt.Sprintf("its program wants %s parity, but the device has %s parity, and a PTY cannot change that",
			names[wanted.Parity], names[device.Parity]),
		Next: next,
	}
}
