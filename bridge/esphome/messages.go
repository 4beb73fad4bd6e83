package esphome

import (
	"encoding/binary"
	"fmt"
	"hash/fnv"
	"math"
	"strings"
	"unicode/utf8"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/serialspan/serialspan/bridge/line"
)

// The numbers of messages.
const (
	msgHello              = 1
	msgHelloResponse      = 2
	msgDisconnect         = 5
	msgDisconnectResponse = 6
	msgPing               = 7
	msgPingResponse       = 8
	msgDeviceInfo         = 9
	msgDeviceInfoResponse = 10
	msgListEntities       = 11
	msgListBinary         = 12
	msgListSensor         = 16
	msgListText           = 18
	msgListDone           = 19
	msgSubscribeStates    = 20
	msgBinaryState        = 21
	msgSensorState        = 25
	msgTextState          = 27
	msgListButton         = 61
	msgPress              = 62
	msgZWaveFrame         = 128
	msgZWaveRequest       = 129
	msgConfigure          = 138
	msgData               = 139
	msgWrite              = 140
	msgSetPins            = 141
	msgGetPins            = 142
	msgPins               = 143
	msgSerialRequest      = 144
	msgSerialResponse     = 147
	msgCapabilities       = 149
	msgCapabilityResponse = 150
	msgZWaveResponse      = 151
	msgSetMode            = 152
	msgSubscribeUSB       = 154
	msgUSB                = 155
)

// The version of the API that the server implements.
const (
	versionMajor = 1
	versionMinor = 18
)

// Status is the result of a request. The values are those of ESPHome's protocol.
type Status uint8

// The values of Status.
const (
	StatusDone         Status = 0
	StatusAssumed      Status = 1 // probably done, but nothing confirms it
	StatusFailed       Status = 2
	StatusTimeout      Status = 3
	StatusNotSupported Status = 4
	StatusInUse        Status = 5
	StatusInvalid      Status = 6
)

// The request types for a serial port, as they appear in msgSerialResponse.
const (
	requestSubscribe   = 0
	requestUnsubscribe = 1
	requestFlush       = 2
	requestConfigure   = 3
	requestPins        = 4
	requestMode        = 5
)

// Device describes the device to clients.
type Device struct {
	// Name is the host name of the ESPHome device: at most 31 letters, digits and '-'. MAC
	// identifies the device. Neither may ever change: Home Assistant's entries depend on them.
	Name string
	MAC  [6]byte
	// Title is the device's display name. Maker, Model and Version describe the stick.
	Title, Maker, Model, Version string
	// Key is the pre-shared key of 32 bytes. If it is nil, connections are not encrypted.
	Key []byte

	// IsZWave offers the Z-Wave proxy instead of a serial port.
	IsZWave bool
	// Port is the name of the serial port. It must not be only digits, and must never change.
	Port string
	// Outputs are the modem outputs that clients can set.
	Outputs line.ModemLines
	// Line holds the initial line settings. The zero value means 115200n81.
	Line line.Settings

	Entities []Entity
}

// USB describes the device's hardware.
type USB struct {
	Connected              bool // false if the device is unplugged
	Maker, Product, Serial string
	VID, PID, Release      uint16
	Interface              uint8
	// Class is the USB class of the interface. Port is the number of the port within that interface.
	Class, Port uint8
}

// EntityKind is the kind of an entity in Home Assistant.
type EntityKind uint8

// The kinds of entities.
const (
	EntityBinary EntityKind = iota // an entity whose state is a bool
	EntityNumber                   // an entity whose state is a float64
	EntityText                     // an entity whose state is a string
	EntityButton                   // an entity without a state
)

// Entity is a sensor or button that Home Assistant shows for the device.
type Entity struct {
	Kind  EntityKind
	ID    string // "round_trip"; must never change
	Name  string // "Round trip"
	Class string // Home Assistant's device class, such as "connectivity"
	Unit  string // "ms"
	// Decimals is how many digits of a number Home Assistant shows after the point.
	Decimals uint8
}

// key is the entity's number in the protocol.
func (e Entity) key() uint32 {
	h := fnv.New32a()
	_, _ = h.Write([]byte(e.ID))
	return h.Sum32()
}

// list returns the message that describes the entity. All entities have the category "diagnostic",
// because they describe the connection and not the home.
func (e Entity) list() message {
	const diagnostic, measurement = 2, 1
	var b builder
	b.text(1, e.ID)
	b.fixed(2, e.key())
	b.text(3, e.Name)

	switch e.Kind {
	case EntityBinary:
		b.text(5, e.Class)
		b.number(9, diagnostic)
		return message{msgListBinary, b}
	case EntityNumber:
		b.text(6, e.Unit)
		b.number(7, uint64(e.Decimals))
		b.text(9, e.Class)
		b.number(10, measurement)
		b.number(13, diagnostic)
		return message{msgListSensor, b}
	case EntityText:
		b.number(7, diagnostic)
		b.text(8, e.Class)
		return message{msgListText, b}
	}

	b.number(7, diagnostic)
	b.text(8, e.Class)
	return message{msgListButton, b}
}

// state returns the message that reports the entity's value. A nil value is reported as unknown.
func (e Entity) state(value any) message {
	var b builder
	b.fixed(1, e.key())
	missing := func() { b.flag(3, true) }

	switch e.Kind {
	case EntityBinary:
		if v, ok := value.(bool); ok {
			b.flag(2, v)
		} else {
			missing()
		}
		return message{msgBinaryState, b}
	case EntityNumber:
		if v, ok := value.(float64); ok {
			b.fixed(2, math.Float32bits(float32(v)))
		} else {
			missing()
		}
		return message{msgSensorState, b}
	}

	if v, ok := value.(string); ok {
		b.text(2, v)
	} else {
		missing()
	}
	return message{msgTextState, b}
}

func (d *Device) hello() message {
	var b builder
	b.number(1, versionMajor)
	b.number(2, versionMinor)
	b.text(3, truncate("SerialSpan "+d.Version, 32))
	b.text(4, d.Name)
	return message{msgHelloResponse, b}
}

// ports adds the description of the serial port to a message, as field n.
func (d *Device) ports(b *builder, n protowire.Number) {
	if d.IsZWave {
		return
	}
	const usb = 3
	var port builder
	port.text(1, d.Port)
	port.number(2, usb)
	port.number(3, pins(d.Outputs))
	b.bytes(n, port)
}

// Values that Home Assistant reads from every device, and also from its mDNS announcement.
const (
	Version    = "2026.11.0"         // the ESPHome version; Home Assistant requires a minimum
	Project    = "SerialSpan.serial" // the project name of a device without a model; see ProjectOf
	Encryption = "Noise_NNpsk0_25519_ChaChaPoly_SHA256"
)

// ProjectOf returns the project name of a device. Home Assistant shows the part before the dot as the
// maker, and the part after it as the model. Home Assistant fails on a name without a dot, and
// truncates a name at its second dot.
func ProjectOf(model string) string {
	if model == "" {
		return Project
	}
	return truncate("SerialSpan."+strings.ReplaceAll(model, ".", "_"), 127)
}

// info returns the response to msgDeviceInfo.
func (d *Device) info(zwave bool, home uint32) message {
	var b builder
	b.text(2, d.Name)
	b.text(3, fmt.Sprintf("%02X:%02X:%02X:%02X:%02X:%02X", d.MAC[0], d.MAC[1], d.MAC[2], d.MAC[3], d.MAC[4], d.MAC[5]))
	b.text(4, Version)
	b.text(6, truncate(d.Model, 127))
	b.text(8, ProjectOf(d.Model))
	b.text(9, truncate(d.Version, 127))
	b.text(12, truncate(d.Maker, 20))
	b.text(13, truncate(d.Title, 120))
	if zwave {
		b.number(23, 1)
		b.number(24, uint64(home))
	}
	d.ports(&b, 25)
	return message{msgDeviceInfoResponse, b}
}

func (d *Device) capabilities(zwave bool, home uint32) message {
	var b builder
	if zwave {
		var z builder
		z.number(1, 1)
		z.number(2, uint64(home))
		b.bytes(3, z)
	}
	d.ports(&b, 4)
	return message{msgCapabilityResponse, b}
}

func (u USB) message() message {
	const fromUSB, connected = 2, 1
	var id, b builder
	id.number(1, uint64(u.VID))
	id.number(2, uint64(u.PID))
	id.number(3, uint64(u.Release))
	id.number(4, uint64(u.Interface))
	id.number(5, uint64(u.Class))
	id.number(6, uint64(u.Port))

	if u.VID != 0 {
		b.number(2, fromUSB)
	}
	if u.Connected {
		b.number(3, connected)
	}
	b.text(4, u.Maker)
	b.text(5, u.Product)
	b.text(6, u.Serial)
	b.bytes(7, id)
	return message{msgUSB, b}
}

// homeChanged returns the message that announces a new network ID of a Z-Wave stick.
func homeChanged(home uint32) message {
	const changed = 2
	var b builder
	b.number(1, changed)
	b.bytes(2, binary.BigEndian.AppendUint32(nil, home))
	return message{msgZWaveRequest, b}
}

// pins returns modem outputs as bits of the protocol.
func pins(lines line.ModemLines) (bits uint64) {
	if lines&line.RTS != 0 {
		bits |= 1
	}
	if lines&line.DTR != 0 {
		bits |= 2
	}
	return bits
}

func linesOf(bits uint64) (lines line.ModemLines) {
	if bits&1 != 0 {
		lines |= line.RTS
	}
	if bits&2 != 0 {
		lines |= line.DTR
	}
	return lines
}

// parseSettings decodes the body of msgConfigure, and reports whether the settings are valid.
func parseSettings(body []byte) (line.Settings, bool) {
	s := line.Settings{StopBits: line.StopOne, DataBits: 8}
	good := true
	for n, f := range fields(body) {
		switch v := f.value; {
		case n == 2 && v <= math.MaxUint32:
			s.Baud = uint32(v)
		case n == 3 && v != 0:
			s.Flow = line.FlowRTSCTS
		case n == 4 && v <= 2:
			s.Parity = [...]line.Parity{line.ParityNone, line.ParityEven, line.ParityOdd}[v]
		case n == 5 && v == 2:
			s.StopBits = line.StopTwo
		case n == 6 && v >= 5 && v <= 8:
			s.DataBits = uint8(v)
		case n == 5 && v == 1: // one stop bit is the default
		case n == 2, n == 4, n == 5, n == 6: // the value is out of range
			good = false
		}
	}
	return s, good && s.Check() == nil
}

// truncate shortens text to the given number of bytes or fewer, without splitting a character.
func truncate(text string, most int) string {
	for len(text) > most || !utf8.ValidString(text) {
		text = text[:min(len(text)-1, most)]
	}
	return text
}
