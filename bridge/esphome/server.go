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
	holder  *Client // nil: the device is free
	opening bool    // owner waits for Answer

	line          setting[line.Settings]
	outputs       setting[line.ModemLines]
	presetOutputs line.ModemLines // those that a client has set before an open
	home          uint32          // ID of a Z-Wave stick's network; 0: none
	hasHome       bool            // SetHome was called
	hidden        bool
	usb           USB
	states        map[string]any // by entity ID
}

// NewServer returns a server without clients. If random is nil, it uses crypto/rand.
func NewServer(d Device, random io.Reader) *Server {
	if random == nil {
		random = rand.Reader
	}
	d.Line = cmp.Or(d.Line, line.Default())
	s := &Server{device: d, random: random, clients: map[*Client]struct{}{}, states: map[string]any{}}
	s.line.value = d.Line
	s.outputs.value = line.ModemOutputs // Linux raises both at an open
	return s
}

// Connect returns a new client. who identifies it for people, for example by its IP address.
func (s *Server) Connect(who string) *Client {
	c := &Client{server: s, address: who}
	s.clients[c] = struct{}{}
	return c
}

// String returns the client's name and address, for people.
func (c *Client) String() string {
	if c.name == "" {
		return c.address
	}
	return fmt.Sprintf("%s (%s)", c.name, c.address)
}

// release makes the device free if c has it, and reports whether c had it.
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

// Answer answers a request of KindOpen, KindLine, KindOutputs or KindFlush of the client that has the
// device. text is for people. After a failed KindOpen, the client does not have the device any more.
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

// DoubtLine says that the port may not have the line settings that were asked for, for example those
// of a KindOpen. Then a client's next settings reach the device, even if they are the same.
func (s *Server) DoubtLine() { s.line.isUncertain = true }

// AddOutputs adds to Device.Outputs. Some ports show only at their first open that they have modem
// lines. Clients read the outputs when they connect.
func (s *Server) AddOutputs(outputs line.ModemLines) { s.device.Outputs |= outputs & line.ModemOutputs }

// SetOutputs sets the modem outputs that are on, as the port reports them. A client sends the state
// of all outputs to change one, so it must know the others.
func (s *Server) SetOutputs(on line.ModemLines) { s.outputs.value = on & line.ModemOutputs }

// Data sends data from the device to the client that has it. For a Z-Wave stick, data must be one
// frame, or one byte between frames.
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
			b.always(1, 0) // the port
			b.bytes(2, part)
			c.send(message{msgData, b})
		}
	}
}

// SetHome sets the ID of a Z-Wave stick's network. 0: it has none, because it was never used.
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

// SetState sets the value of an entity: a bool, float64 or string, depending on its kind; nil: not
// known.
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

// setting is a setting of the port that clients change. A change counts only when the device has
// carried it out.
type setting[T comparable] struct {
	value       T    // in force, or for the next open
	pending     []T  // changes that wait for Server.Answer, the oldest first
	isUncertain bool // the last change has failed, so the port may have another value
}

func (s *setting[T]) request(value T) { s.pending = append(s.pending, value) }

// complete takes the result of the oldest pending change.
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

// latest returns the value that the port has if all changes succeed.
func (s *setting[T]) latest() T {
	if len(s.pending) > 0 {
		return s.pending[len(s.pending)-1]
	}
	return s.value
}
