package use

import (
	"sync"
	"time"

	"github.com/serialspan/serialspan/bridge/internal/stream/age"
	"github.com/serialspan/serialspan/bridge/use/internal/modbusclient"
	"github.com/serialspan/serialspan/bridge/use/internal/requests"
)

// Program represents one program that sends through a use. If the device is a Modbus bus, the program appears to
// have the bus to itself.
//
// Use.Send has a built-in Program. A use that is shared by several programs needs one Program for each. A Program is
// safe for concurrent use.
type Program struct {
	use    *Use
	modbus *modbusclient.Program

	mu     sync.Mutex
	bursts burstStamps
	// According to NoteUnread, the bytes that Send gets before backlogEnd have waited for backlogAge.
	backlogAge time.Duration
	backlogEnd time.Time
}

// NewProgram returns a Program. write delivers a Modbus response to the program, and must not block.
func (u *Use) NewProgram(write func(response []byte)) *Program {
	u.follower.SetShared()
	return &Program{use: u, modbus: u.Modbus.NewProgram(write)}
}

// SendStamped is like Use.SendStamped, for this program.
func (p *Program) SendStamped(b []byte, written age.Stamp) (unsent int, err error) {
	// Until an owner has said whether the device is a Modbus bus, the bytes are sent both as requests and as plain
	// data. The owner of a bus ignores the plain data.
	mode := p.use.Modbus.Requests.Mode()
	if mode != requests.ModePlain && len(b) > 0 {
		p.modbus.Split(b, p.requestAge(written))
	}
	if mode == requests.ModeModbus {
		_, err := p.use.linkAfter(nil)
		return 0, err
	}

	p.mu.Lock()
	written = p.bursts.stampOf(written)
	p.mu.Unlock()
	return p.use.sendBytes(b, written)
}

// requestAge returns how much of a Modbus request's deadline has passed. A socket's client may have to wait for
// its turn, so the outage age applies to it.
func (p *Program) requestAge(written age.Stamp) time.Duration {
	if p.use.frontend.IsSocket {
		return written.OutageAge()
	}
	return written.WorstOutageAge()
}

// Flush records that the program has flushed its input, and so no longer waits for a Modbus response.
func (p *Program) Flush() { p.modbus.Flush() }

// End records that the program will send nothing more. It includes what Use.NoteClosed does.
func (p *Program) End() { p.modbus.End() }

// NoteClosed records that the program of u has just closed the port. If it has waited for 450 ms since its latest
// request, its unsent writes to a Modbus TCP server are cancelled. Finish does the same, so NoteClosed is only needed if
// the caller does not finish the use immediately.
func (u *Use) NoteClosed() { u.program.modbus.NoteClosed() }
