package device

import (
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/serialspan/serialspan/bridge/line"
	"github.com/serialspan/serialspan/bridge/publish/internal/slot"
	"github.com/serialspan/serialspan/mesh/problem"
)

// modemDrivers are Linux's drivers for cellular modems. Their ports have no UART, so they ignore line
// settings and always report 9600n81.
var modemDrivers = []string{"option1", "qcserial", "sierra"}

// lineResult holds the line settings that were requested, and those that the driver applied.
type lineResult struct{ asked, got line.Settings }

// lineCheck remembers the latest lineResult of a local port. Comparing the port with the kept settings
// instead would give a false alarm during each change, since the two do not change at the same moment.
type lineCheck struct {
	setting sync.Mutex // held from a request until its result is stored
	latest  atomic.Pointer[lineResult]
}

// note stores the port's current settings as the result of the request asked.
func (c *lineCheck) note(port slot.Port, asked line.Settings) {
	c.latest.Store(&lineResult{asked: asked, got: withoutRounding(port.Line(), asked)})
}

// requestFor returns the request to record when the session by sets the settings to. by may be nil. A frameless
// session, such as a PTY's, only inherits the port's data bits and parity, so the earlier request for them still
// stands.
func (c *lineCheck) requestFor(to line.Settings, by *lease) line.Settings {
	latest := c.latest.Load()
	if by == nil || !by.frameless || latest == nil {
		return to
	}
	if to.WithFrameOf(latest.got) != to { // on a shared device, they come from the rule instead
		return to
	}
	return to.WithFrameOf(latest.asked)
}

// set changes the port's line settings for the session by, and stores the result.
func (c *lineCheck) set(port slot.Port, to line.Settings, by *lease) error {
	c.setting.Lock()
	defer c.setting.Unlock()
	err := port.SetLine(to)
	if err == nil {
		c.note(port, c.requestFor(to, by))
	}
	return err
}

// confirm records that the port has the settings asked, unless another program has changed them in the meantime.
func (c *lineCheck) confirm(port slot.Port, asked line.Settings, by *lease) {
	c.setting.Lock()
	defer c.setting.Unlock()
	if withoutRounding(port.Line(), asked) == asked {
		c.note(port, c.requestFor(asked, by))
	}
}

// withoutRounding returns got with the baud rate of asked, if the driver has only rounded that rate.
func withoutRounding(got, asked line.Settings) line.Settings {
	unrounded := got
	unrounded.Baud = asked.Baud
	if got.Near(unrounded) {
		return unrounded
	}
	return got
}

// missing returns the names of the rule's settings that were requested and that the driver has not applied. It
// ignores settings that a program has overridden. It also ignores flow control, because many sticks work without
// it.
func (r lineResult) missing(rule line.Settings) (names []string) {
	if r.got.IsZero() { // some Windows drivers report no settings
		return nil
	}
	if r.asked.Baud == rule.Baud && r.got.Baud != rule.Baud {
		names = append(names, "baud rate")
	}
	if r.asked.DataBits == rule.DataBits && r.got.DataBits != rule.DataBits {
		names = append(names, "data bits")
	}
	if r.asked.Parity == rule.Parity && r.got.Parity != rule.Parity {
		names = append(names, "parity")
	}
	if r.asked.StopBits == rule.StopBits && r.got.StopBits != rule.StopBits {
		names = append(names, "stop bits")
	}
	return names
}

// LineProblem returns a problem, without an object, if the open local port lacks line settings of its rule. A port
// without modem lines, such as a PTY, has no UART and is exempt. GatewayProblem covers gateways.
func (d *Device) LineProblem() problem.Problem {
	spec := d.spec()
	if d.slot.Current() == nil || spec.isGateway() {
		return problem.Problem{}
	}
	hasUART := d.modem.mayExist() && !slices.Contains(modemDrivers, spec.Candidate.Driver)
	result := d.settings.check.latest.Load()
	if !hasUART || result == nil {
		return problem.Problem{}
	}
	missing := result.missing(spec.ruleLine())
	if len(missing) == 0 {
		return problem.Problem{}
	}
	return problem.Problem{
		Code: problem.DeviceSettings,
		Cause: fmt.Sprintf("its port runs at %v instead of %v, because the driver does not support the rule's %s",
			result.got, result.asked, strings.Join(missing, " and ")),
		Next: fmt.Sprintf("use a different adapter or UART (on a Raspberry Pi, the full UART), or if the device works with %v, set that as its line",
			result.got),
	}
}
