package esphome

import (
	"cmp"
	"crypto/rand"
	"fmt"
	"io"

	"github.com/serialspan/serialspan/bridge/line"
)

// Server is one ESPHome device with its clients. Server and clients are not safe for concurrent use.
// After each call, some clients may have new Output.
type Server struct {
	device Device
	random io.Reader

	clients map[*Client]struct{}
	holder  *Client // the client that holds the device; nil if the device is free
	opening bool    // the holder is waiting for the Answer to its KindOpen

	line          setting[line.Settings]
	outputs       setting[line.ModemLines]
	presetOutputs line.ModemLines // the outputs that a client has set before opening the device
	home          uint32          // ID of a Z-Wave stick's network; 0 if it has none
	hasHome       bool            // SetHome was called
	hidden        bool
	usb           USB
	states        map[string]any // the entities' values, by entity ID
}

// NewServer returns a server without clients. If random is nil, it uses crypto/rand.
func NewServer(d Device, random io.Reader) *Server {
	if random == nil {
		random = rand.Reader
	}
	d.Line = cmp.Or(d.Line, line.Default())
	s := &Server{device: d, random: random, clients: map[*Client]struct{}{}, states: map[string]any{}}
	s.line.value = d.Line
	s.outputs.value = line.ModemOutputs // Linux raises DTR and RTS when a port is opened
	return s
}

// Connect returns a new client. who identifies the client in messages, for example by its IP address.
func (s *Server) Connect(who string) *Client {
	c := &Client{server: s, address: who}
	s.clients[c] = struct{}{}
	return c
}

// String returns the client's name and address, for display.
func (c *Client) String() string {
	if c.name == "" {
		return c.address
	}
	return fmt.Sprintf("%s (%s)", c.name, c.address)
}

// release frees the device if c holds it, and reports whether c held it.
func (s *Server) release(c *Client) bool {
	if s.holder != c {
		return false
	}
	s.holder = nil
	s.opening = false
	s.line.pending = nil
	s.outputs.pending = nil
	return true
}

// Answer responds to a KindOpen, KindLine, KindOutputs or KindFlush request of the client that holds
// the device. text is a human-readable explanation. After a failed KindOpen, the client no longer holds
// the device.
func (s *Server) Answer(kind Kind, status Status, text string) {
	c := s.holder
	if c == nil {
		return
	}

	switch kind {
	case KindOpen:
		s.opening = false
		if status != StatusDone {
			s.release(c)
		}
	case KindLine:
		s.line.complete(status)
	case KindOutputs:
		s.outputs.complete(status)
	}

	if !s.device.IsZWave {
		c.send(serialResponse(0, requestCodes[kind], status, text))
		return
	}
	if kind == KindOpen {
		c.send(zwaveResponse(requestSubscribe, status))
	}
}

// DoubtLine tells the server that the port may not have the requested line settings, for example those
// of a KindOpen. A client's next settings are then passed to the device, even if they are unchanged.
func (s *Server) DoubtLine() { s.line.isUncertain = true }

// AddOutputs adds to Device.Outputs. For some ports, the modem lines are detected only at the first
// open. Clients read the outputs when they connect.
func (s *Server) AddOutputs(outputs line.ModemLines) { s.device.Outputs |= outputs & line.ModemOutputs }

// SetOutputs records which modem outputs are on, as reported by the port. To change one output, a
// client sends the state of all of them, so it must know the state of the others.
func (s *Server) SetOutputs(on line.ModemLines) { s.outputs.value = on & line.ModemOutputs }

// Data sends data from the device to the client that holds the device. For a Z-Wave stick, data must be
// one frame, or one byte between frames.
func (s *Server) Data(data []byte) {
	c := s.holder
	for c != nil && len(data) > 0 {
		part := data[:min(len(data), maxEncrypted-16)]
		data = data[len(part):]
		var b builder
		if s.device.IsZWave {
			b.bytes(1, part)
			c.send(message{msgZWaveFrame, b})
		} else {
			b.always(1, 0) // the port's instance number
			b.bytes(2, part)
			c.send(message{msgData, b})
		}
	}
}

// SetHome sets the ID of a Z-Wave stick's network. The ID is 0 if the stick was never used, and so has
// no network.
func (s *Server) SetHome(home uint32) {
	if s.hasHome && s.home == home {
		return
	}
	s.home = home
	s.hasHome = true
	for c := range s.clients {
		if c.wantsInfo && s.showsZWave(c) {
			c.send(homeChanged(home))
		}
	}
}

// SetHidden hides a Z-Wave stick from Home Assistant, which would give the stick to its own Z-Wave
// JS. Other clients still see the stick.
func (s *Server) SetHidden(hidden bool) { s.hidden = hidden }

func (s *Server) showsZWave(c *Client) bool {
	return s.device.IsZWave && !(s.hidden && c.IsHomeAssistant())
}

// SetUSB sets the description of the hardware, and whether it is plugged in.
func (s *Server) SetUSB(usb USB) {
	if s.usb == usb {
		return
	}
	s.usb = usb
	for c := range s.clients {
		if c.wantsUSB {
			c.send(usb.message())
		}
	}
}

// SetState sets the value of an entity: a bool, float64 or string, depending on its kind. nil means
// that the value is unknown.
func (s *Server) SetState(id string, value any) {
	if s.states[id] == value {
		return
	}
	s.states[id] = value
	for _, e := range s.device.Entities {
		if e.ID != id {
			continue
		}
		for c := range s.clients {
			if c.wantsStates {
				c.send(e.state(value))
			}
		}
	}
}

// setting is a port setting that clients can change. A change takes effect only when the device has
// applied it.
type setting[T comparable] struct {
	value       T    // the value in effect, or the value for the next open
	pending     []T  // changes that are waiting for Server.Answer, oldest first
	isUncertain bool // the port may have a different value, for example because the last change failed
}

func (s *setting[T]) request(value T) { s.pending = append(s.pending, value) }

// complete records the result of the oldest pending change.
func (s *setting[T]) complete(status Status) {
	if len(s.pending) == 0 {
		return
	}
	s.isUncertain = status != StatusDone
	if !s.isUncertain {
		s.value = s.pending[0]
	}
	s.pending = s.pending[1:]
}

// is reports whether the port is known to have this value, and no change is pending.
func (s *setting[T]) is(value T) bool {
	return len(s.pending) == 0 && !s.isUncertain && s.value == value
}

// latest returns the value that the port will have if all pending changes succeed.
func (s *setting[T]) latest() T {
	if len(s.pending) > 0 {
		return s.pending[len(s.pending)-1]
	}
	return s.value
}
