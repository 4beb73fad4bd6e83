package consumer

import (
	"fmt"
	"sync"
	"time"

	"github.com/serialspan/serialspan/bridge/line"
	"github.com/serialspan/serialspan/mesh/problem"
	"github.com/serialspan/serialspan/registry/naming"
)

// Notes are the status notes of one attachment, over all its sessions. The zero value is ready. It is safe
// for concurrent use.
type Notes struct {
	mu        sync.Mutex
	waitUntil time.Time
	plain     PlainDevice
}

// PlainDevice is a device that receives Modbus RTU requests although its rule has no protocol.
type PlainDevice struct {
	Name, Host string
	Line       line.Settings // the settings that were in force during the requests; zero if unknown
}

// Notes returns the notes of a record.
func (r *Record) Notes() *Notes { return &r.notes }

// SetWait records for how much longer the owner rejects all requests. 0 means that it accepts them.
func (n *Notes) SetWait(left time.Duration) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.waitUntil = time.Now().Add(left)
}

// SetPlain recommends "protocol: modbus" for a device. The zero value withdraws the recommendation.
func (n *Notes) SetPlain(d PlainDevice) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.plain = d
}

// Current returns the note that applies now, or the zero value. The note's object is left empty.
func (n *Notes) Current() problem.Problem {
	n.mu.Lock()
	defer n.mu.Unlock()
	if left := time.Until(n.waitUntil); left > 0 {
		return problem.Problem{
			Code: problem.NoteModbusWaits,
			Cause: fmt.Sprintf("Modbus requests are rejected for another %v, "+
				"because the server may still respond to requests from before the device was reopened",
				left.Truncate(time.Second)+time.Second),
		}
	}
	if n.plain.Name == "" {
		return problem.Problem{}
	}
	return problem.Problem{
		Code:  problem.NoteModbusPlain,
		Cause: "its program sends Modbus RTU, and a network outage can deliver its writes late",
		Next:  n.plain.advice(),
	}
}

// advice says how to set the protocol.
func (d PlainDevice) advice() string {
	key, flag := `the bus's "line"`, "SETTINGS"
	if !d.Line.IsZero() {
		key = fmt.Sprintf(`"line: %v"`, d.Line)
		flag = d.Line.String()
	}
	return fmt.Sprintf(`on host %s, set "protocol: modbus" and %s in the device's rule, or run: serialspan publish %s --protocol modbus --line %s`,
		d.Host, key, naming.ShellWord(d.Name), flag)
}
