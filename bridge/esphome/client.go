package esphome

import (
	"bytes"
	"errors"
	"fmt"
	"strings"

	"github.com/serialspan/serialspan/bridge/line"
)

// Kind is the kind of a Request.
type Kind uint8

// The kinds of requests. The caller must execute requests in order.
const (
	// KindHello reports the client's name in Text. The client chooses that name, so do not trust it.
	KindHello Kind = iota + 1
	// KindOpen: open the device with Line and Outputs, and call Server.Answer with the result.
	KindOpen
	// KindClose: the client has closed the device. Do not call Server.Answer.
	KindClose
	// KindData: send Data to the device.
	KindData
	// KindLine: set the line settings to Line, then call Server.Answer.
	KindLine
	// KindOutputs: set the modem outputs in Mask: on if they are in Outputs, else off. Then call
	// Server.Answer.
	KindOutputs
	// KindFlush: call Server.Answer when the device has received all Data.
	KindFlush
	// KindPress: the button with the entity ID Text was pressed.
	KindPress
	// KindEnd: write all of Output, and close the connection about 100 ms later. An earlier close could
	// cause a TCP reset, which makes the client lose the output. Text is the reason, or empty if the
	// client asked to disconnect.
	KindEnd
	// KindMode: if IsProtocol is true, acknowledge the device's frames for the client, until the next
	// KindMode or KindClose. Do not call Server.Answer.
	KindMode
)

// Request is something that a client asks for. Its Kind says which other fields are set.
type Request struct {
	Kind          Kind
	Data          []byte
	Line          line.Settings
	Mask, Outputs line.ModemLines
	Text          string
	IsProtocol    bool
}

// Client is one client's connection to a Server.
type Client struct {
	server  *Server
	address string // for display, such as "10.0.0.7"
	name    string // the name that the client sent in its hello

	encryption *encryption // nil if the connection is not encrypted
	begun      bool        // the client's first byte has arrived
	ended      bool
	in, out    []byte
	requests   []Request

	wantsInfo, wantsStates, wantsUSB bool
}

// Input handles bytes from the client, and returns its requests. Execute them in order, and before
// writing Output: once Output says that the device is free, another client may open it immediately. The
// Client buffers at most one incomplete message.
func (c *Client) Input(data []byte) []Request {
	c.requests = nil
	c.in = append(c.in, data...)

	for !c.ended && len(c.in) > 0 {
		m, ok, err := c.next()
		if err != nil {
			c.end(err.Error())
			break
		}
		if !ok {
			break
		}
		if m.number != 0 {
			c.handle(m)
		}
	}

	if c.ended {
		c.in = nil
	} else {
		c.in = bytes.Clone(c.in) // frees the memory of handled messages
	}
	return c.requests
}

// next removes the next message from c.in and returns it. For a handshake frame, it returns a message
// with number 0.
func (c *Client) next() (m message, ok bool, err error) {
	key := c.server.device.Key
	if !c.begun {
		switch first := c.in[0]; {
		case first == 0 && key != nil: // reply with an encrypted frame, from which clients learn that they need a key
			c.out = appendFrame(c.out, append([]byte{1}, wrongMode...))
			return m, false, errors.New("the client is not using encryption, but the device requires a key")
		case first == 1 && key == nil:
			c.out = append(append(c.out, 0), wrongMode...)
			return m, false, errors.New("the client is using encryption, but the device has no key")
		case first == 1:
			c.encryption = &encryption{}
		case first != 0:
			return m, false, errors.New("the client is using a different protocol")
		}
		c.begun = true
	}

	if c.encryption == nil {
		m, c.in, ok, err = cutPlain(c.in)
		return m, ok, err
	}

	body, rest, ok, err := cutFrame(c.in)
	if !ok || err != nil {
		return m, false, err
	}
	c.in = rest
	if c.encryption.receive != nil {
		m, err = c.encryption.decrypt(body)
		return m, true, err
	}

	response, err := c.encryption.handshake(&c.server.device, c.server.random, body)
	if err != nil {
		response = append([]byte{1}, err.Error()...)
		err = fmt.Errorf("handshake failed: %w", err)
	}
	c.out = appendFrame(c.out, response)
	return m, true, err
}

// Output returns the new bytes for the client.
func (c *Client) Output() []byte {
	out := c.out
	c.out = nil
	return out
}

// Name returns the client's name, from its hello.
func (c *Client) Name() string { return c.name }

// IsEnded reports whether there was a request of KindEnd, or Close was called.
func (c *Client) IsEnded() bool { return c.ended }

// Close removes the client. Call it when the connection has ended. If it returns true, the client was
// holding the device, and the caller must close the device.
func (c *Client) Close() (had bool) {
	c.ended = true
	c.in = nil
	c.out = nil
	delete(c.server.clients, c)
	return c.server.release(c)
}

func (c *Client) addRequest(r Request) { c.requests = append(c.requests, r) }

func (c *Client) end(why string) {
	if c.server.release(c) {
		c.addRequest(Request{Kind: KindClose})
	}
	c.ended = true
	delete(c.server.clients, c)
	c.addRequest(Request{Kind: KindEnd, Text: why})
}

func (c *Client) send(m message) {
	if c.ended {
		return
	}
	if c.encryption == nil {
		c.out = appendPlain(c.out, m)
		return
	}
	if c.encryption.send == nil {
		return // during the handshake; the client will ask for the state later
	}
	if out, err := c.encryption.append(c.out, m); err == nil { // it fails only after 2^64 messages
		c.out = out
	}
}

// IsHomeAssistant reports whether the client is Home Assistant, which hands every stick that it sees to
// its own programs.
func (c *Client) IsHomeAssistant() bool { return strings.HasPrefix(c.name, "Home Assistant") }

// sendZeroHomeID tells a client that a Z-Wave stick has no network yet, if that is the case. Home
// Assistant interprets the ID 0 in the device's description as "no stick", and offers to set the stick
// up only after this message. Z-Wave JS does not need the message, and its old versions fail on it.
func (c *Client) sendZeroHomeID() {
	s := c.server
	hasNoNetwork := s.hasHome && s.home == 0
	needsMessage := c.wantsInfo && s.showsZWave(c) && c.name != "zwave-js"
	if hasNoNetwork && needsMessage {
		c.send(homeChanged(0))
	}
}

// handle handles a message. It ignores unknown ones.
func (c *Client) handle(m message) {
	s := c.server
	switch m.number {
	case msgHello:
		for n, f := range fields(m.body) {
			if n == 1 {
				c.name = truncate(strings.ToValidUTF8(string(f.data), "?"), 60)
			}
		}
		c.send(s.device.hello())
		c.addRequest(Request{Kind: KindHello, Text: c.name})
	case msgDisconnect:
		// The response lets the next client open the device, so the caller must execute KindClose
		// before it writes the response.
		c.send(message{number: msgDisconnectResponse})
		c.end("")
	case msgPing:
		c.send(message{number: msgPingResponse})
	case msgDeviceInfo:
		c.send(s.device.info(s.showsZWave(c), s.home))
		c.wantsInfo = true
		c.sendZeroHomeID()
	case msgCapabilities:
		c.send(s.device.capabilities(s.showsZWave(c), s.home))
	case msgListEntities:
		for _, e := range s.device.Entities {
			c.send(e.list())
		}
		c.send(message{number: msgListDone})
	case msgSubscribeStates:
		c.wantsStates = true
		for _, e := range s.device.Entities {
			if e.Kind != EntityButton {
				c.send(e.state(s.states[e.ID]))
			}
		}
		c.sendZeroHomeID() // Home Assistant starts listening for the home ID just before this request
	case msgPress:
		for n, f := range fields(m.body) {
			for _, e := range s.device.Entities {
				if n == 1 && e.Kind == EntityButton && uint64(e.key()) == f.value {
					c.addRequest(Request{Kind: KindPress, Text: e.ID})
				}
			}
		}
	case msgSubscribeUSB:
		if !s.device.IsZWave {
			c.wantsUSB = true
			c.send(s.usb.message())
		}
	case msgZWaveFrame, msgZWaveRequest:
		if s.device.IsZWave {
			c.handleZWave(m)
		}
	case msgConfigure, msgWrite, msgSetPins, msgGetPins, msgSerialRequest, msgSetMode:
		c.handleSerial(m)
	}
}
