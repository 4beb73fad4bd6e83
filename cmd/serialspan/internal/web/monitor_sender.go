package web

import (
	"context"
	"errors"
	"net"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/bridge/profile"
	"github.com/serialspan/serialspan/bridge/session"
	"github.com/serialspan/serialspan/bridge/use"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/cli/view"
	"github.com/serialspan/serialspan/mesh/identity"
)

const (
	inputTimeout  = 5 * time.Minute       // an idle tab releases the device after this time
	stateInterval = 50 * time.Millisecond // how often hold checks that the port is still connected
	maxKeyWait    = 2 * time.Second       // a terminal's input that has waited longer is dropped
	breakLength   = 250 * time.Millisecond
)

var (
	errReleased     = errors.New("the device was released")
	errIdle         = errors.New("the device was released after 5 minutes without input")
	errDisconnected = errors.New("the connection to the device was interrupted")
	errTaken        = errors.New("another program has taken the device")
	errKeysLate     = errors.New("the device was released, and your last keys were dropped, because they had waited for over 2 s")
	errShared       = errors.New("another program is using this device, and your input may disrupt it")
)

// radioKind matches the kinds of radio sticks. A kind is free text, so it allows for spellings such as "Z-Wave".
var radioKind = regexp.MustCompile(`(?i)^(z[-_.]?wave|zigbee|thread)$`)

// sender writes a tab's input to its device. It runs one request at a time, so input never waits in a queue here.
// A terminal's keys wait in the tab, which says for how long.
type sender struct {
	*monitors
	tab    *tab
	device string // NAME@NODEID

	busy  atomic.Bool              // a request is running
	port  atomic.Pointer[heldPort] // nil while the tab only watches
	clock remoteClock              // the tab's clock; only the running request uses it
}

// heldPort is a port that is open for sending. It never reconnects.
type heldPort struct {
	*client.Port
	done     <-chan struct{} // closed by release
	release  context.CancelCauseFunc
	idle     *time.Timer
	opened   time.Time
	mayShare bool                   // the user has agreed to send alongside other programs
	checked  atomic.Pointer[string] // the device's other users when checkAlone last passed; nil if it has not passed yet
}

// start runs a request in the background, and sends its response.
func (s *sender) start(ctx context.Context, request tabRequest) {
	if s.busy.Swap(true) {
		s.tab.send(ctx, "failed", "nothing was sent, because the previous input is still in flight")
		return
	}
	s.tab.workers.Go(func() {
		err, response := s.do(ctx, request), "done"
		if errors.Is(err, errShared) {
			response = "confirm"
		} else if err != nil {
			response = "failed"
		}
		s.busy.Store(false)
		s.tab.send(ctx, response, s.explain(err))
	})
}

func (s *sender) do(ctx context.Context, request tabRequest) error {
	typed := s.timeOf(request)
	if err := s.checkDevice(); err != nil { // check every time, since a configuration reload can change the result
		s.release(err)
		return err
	}

	if request.Op == "open" && s.port.Load() == nil {
		if err := s.open(ctx, request.Shared); err != nil {
			return err
		}
	}

	port := s.port.Load()
	if port == nil || !port.isUsable() {
		return errors.New("nothing was sent, because sending is not enabled")
	}
	if !port.mayShare {
		if err := s.checkAlone(ctx, port); err != nil {
			s.release(err)
			return err
		}
	}

	port.idle.Reset(inputTimeout)
	switch request.Op {
	case "write":
		return port.deliver(request.Data, 0)
	case "keys":
		return port.deliverKeys(request.Data, time.Since(typed))
	case "break":
		return port.Break(breakLength)
	case "baud":
		settings := port.Line()
		settings.Baud = request.Baud
		return port.SetLine(settings)
	}
	return nil
}

// timeOf returns when the user typed a request's input. It may have waited in the tab, or in a stalled connection.
func (s *sender) timeOf(request tabRequest) time.Time {
	sent := time.Duration(request.Clock) * time.Millisecond
	if request.Op == "open" || sent == 0 { // each open starts again, because the tab's clock stops in a suspend
		s.clock = remoteClock{remote: sent, local: time.Now()}
	}
	return s.clock.timeOf(sent).Add(-time.Duration(request.Waited) * time.Millisecond)
}

// checkDevice returns why no tab may send to the device, or nil.
func (s *sender) checkDevice() error {
	isOurs := func(d client.Device) bool { return d.Name+"@"+d.NodeID.String() == s.device }
	devices := s.agent.Devices()
	i := slices.IndexFunc(devices, isOurs)
	if i < 0 {
		return errors.New("this device is no longer published")
	}

	namesOurs := func(name string) bool {
		found, _ := s.agent.Resolve(name) // Resolve fails for an ambiguous name, so also compare the name itself
		return isOurs(found.Device) || name == devices[i].Name
	}
	assistsOurs := func(a client.Attachment) bool { return a.Assist != "" && namesOurs(a.Device) }
	switch {
	case radioKind.MatchString(devices[i].Kind), slices.ContainsFunc(s.agent.Attachments(), assistsOurs):
		return errors.New("the serial monitor cannot send to Z-Wave, Zigbee or Thread sticks")
	case slices.Contains(devices[i].Capabilities, session.CapabilityModbus), profile.TraitsOf(devices[i].Kind).SuggestsModbus:
		return errors.New("the serial monitor cannot send to a Modbus bus")
	}
	for _, offer := range s.agent.ESPHome().Devices {
		if namesOurs(offer.Device) {
			return errors.New("the serial monitor cannot send to a device that is offered to Home Assistant")
		}
	}
	return nil
}

// checkAlone returns errShared if another program can write to the device.
// It asks the device's owner, since the registry can be out of date.
func (s *sender) checkAlone(ctx context.Context, port *heldPort) error {
	users := port.Status().Users
	if checked := port.checked.Load(); checked != nil && *checked == users {
		return nil
	}
	report, err := s.agent.Timeline(ctx, s.device)
	writers := slices.DeleteFunc(report.Sessions, func(o client.Session) bool { return o.ReadOnly })
	if len(writers) > 1 {
		return errShared
	}
	if err != nil || len(writers) == 0 || port.Status().State != use.Connected {
		return errDisconnected
	}
	port.checked.Store(&users)
	return nil
}

// open opens the port, unless that would take the device from a program.
func (s *sender) open(ctx context.Context, mayShare bool) error {
	config, leave := s.control.UseConfig(s.device)
	dial, wasOpen := config.Dial, false // only the session's goroutine uses wasOpen
	config.Opened = func(string, use.Target) { wasOpen = true }
	config.Dial = func(ctx context.Context, owner identity.NodeID) (net.Conn, error) {
		if wasOpen { // a resumed session would deliver old input, and a new one could lock a program out
			return nil, errDisconnected
		}
		return dial(ctx, owner)
	}

	control := client.New(client.Config{Socket: s.control.Socket(), Sessions: &config})
	opened, err := control.OpenPort(ctx, s.device, client.PortOptions{Take: client.TakePolite, Kind: "browser"})
	if err != nil {
		leave()
		return err
	}

	held, release := context.WithCancelCause(ctx)
	port := &heldPort{Port: opened, done: held.Done(), release: release, opened: time.Now(), mayShare: mayShare}
	port.idle = time.AfterFunc(inputTimeout, func() { release(errIdle) })
	s.port.Store(port)
	s.tab.send(ctx, "opened", "")

	s.tab.workers.Go(func() {
		port.hold(held)
		leave()
		s.port.Store(nil)
		s.tab.send(ctx, "released", s.explain(context.Cause(held)))
	})
	return nil
}

func (p *heldPort) isUsable() bool {
	select {
	case <-p.done:
		return false
	default:
		return p.Status().State == use.Connected
	}
}

// deliver returns once the device's driver has sent data.
func (p *heldPort) deliver(data []byte, waited time.Duration) error {
	lost := p.Losses().ToDevice
	if _, err := p.WriteAged(data, waited); err != nil || p.Drain() != nil || p.Losses().ToDevice > lost {
		return errors.New("the last input may not have reached the device, and will not be sent again")
	}
	return nil
}

// deliverKeys releases the device if keys are lost. Otherwise the next Enter would run a command with a part missing.
func (p *heldPort) deliverKeys(keys []byte, waited time.Duration) error {
	err := errKeysLate
	if waited <= maxKeyWait {
		err = p.deliver(keys, waited)
	}
	if err != nil {
		p.release(err)
	}
	return err
}

// hold closes the port once it is released or disconnected. Until then it discards the device's bytes, since
// an unread port would stall the device.
func (p *heldPort) hold(held context.Context) {
	defer p.Close()
	defer p.idle.Stop()
	_ = p.SetReadTimeout(stateInterval) // fails only for a negative time
	for discarded := make([]byte, maxChunk); held.Err() == nil; {
		_, err := p.Read(discarded)
		if state := p.Status().State; state == use.Kicked {
			p.release(errTaken)
		} else if err != nil || state != use.Connected {
			p.release(errDisconnected)
		}
	}
}

func (s *sender) release(reason error) {
	if port := s.port.Load(); port != nil {
		port.release(reason)
	}
}

// explain formats an error for the web UI, without advice that requires a shell. It returns "" for nil.
func (s *sender) explain(err error) string {
	if err == nil {
		return ""
	}
	reason := *client.AsError(view.Reason(s.device, err))
	if errors.Is(err, session.CodeBusy) {
		reason.Next = "stop that program if you want to send from here"
	}
	name, _, _ := strings.Cut(s.device, "@")
	return strings.ReplaceAll(reason.Error(), s.device, name)
}
