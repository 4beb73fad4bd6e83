package session

import (
	"encoding/binary"
	"fmt"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"

	"github.com/serialspan/serialspan/mesh/canonical"
)

// Limits of texts in CBOR bodies, in bytes.
const (
	// MaxName bounds a device's name, NAME@NODE included.
	MaxName = 128
	// MaxText bounds every other text. AppendClose cuts a longer text.
	MaxText = 256
)

// ID identifies a session. The consumer chooses it at random, so that nobody can guess
// it. The zero value means no session.
type ID [16]byte

// String returns the first 4 bytes in hex, enough to tell sessions apart in
// logs and tables.
func (id ID) String() string { return fmt.Sprintf("%x", id[:4]) }

// Take says whether a consumer may take a device that another consumer holds.
type Take uint8

// The values of key 6 of OPEN.
const (
	TakeNormal Take = 0 // the device's busy rule decides
	TakePolite Take = 1 // it never takes the device from its holder
	TakeForce  Take = 2 // it takes the device against the rule: a person asked for it
)

func takeWords() []string { return []string{"normal", "polite", "force"} }

// String returns "normal", "polite" or "force".
func (t Take) String() string {
	if words := takeWords(); int(t) < len(words) {
		return words[t]
	}
	return fmt.Sprintf("take %d", int(t))
}

// MarshalText implements encoding.TextMarshaler.
func (t Take) MarshalText() ([]byte, error) { return []byte(t.String()), nil }

// UnmarshalText implements encoding.TextUnmarshaler; no text is TakeNormal.
func (t *Take) UnmarshalText(text []byte) error {
	for i, word := range takeWords() {
		if word == string(text) || (i == 0 && len(text) == 0) {
			*t = Take(i)
			return nil
		}
	}
	return fmt.Errorf("parse take %q: use normal, polite or force", text)
}

// Open is the body of OPEN, the consumer's first frame on a stream: it asks for a device.
type Open struct {
	Protocol uint64 `cbor:"1,keyasint"`
	// Device is the name by which its owner publishes the device.
	Device string `cbor:"2,keyasint"`
	ID     ID     `cbor:"3,keyasint"`
	// Resume asks to continue session ID from offset Next.
	Resume bool `cbor:"4,keyasint"`
	// Next is the offset of the byte that the consumer expects next.
	Next uint64 `cbor:"5,keyasint"`
	Take Take   `cbor:"6,keyasint"`
	// Window is how many bytes past the last ACK the consumer accepts.
	Window uint64 `cbor:"7,keyasint"`
	// Line are the wanted line settings, "115200n81". Empty: the device keeps its own.
	Line string `cbor:"8,keyasint"`
	// Kind is the kind of attachment or program: "pty", "tcp", "console".
	Kind string `cbor:"9,keyasint"`
	// ReadOnly asks to read along while another consumer has the device. The owner ignores
	// the consumer's bytes. If the consumer reads too slowly, the owner drops bytes, as a
	// counted gap. With Kind "monitor", DATA from the owner are records of package
	// bridge/capture: both directions, with their time.
	ReadOnly bool `cbor:"10,keyasint"`
	// Replaces lists earlier sessions of the same consumer, at most MaxReplaces. The owner
	// ends them, and refuses an OPEN for one of them that arrives later.
	Replaces []ID `cbor:"11,keyasint,omitempty"`
	// Attempt numbers the consumer's OPENs for a session. The owner ignores an OPEN that
	// arrives after one with a higher number. 0: not numbered.
	Attempt uint64 `cbor:"12,keyasint,omitempty"`
	// User is the user of the consumer's machine who opened the device, as that machine's
	// agent reports it. It is only shown to people. Empty: the agent itself.
	User string `cbor:"13,keyasint,omitempty"`
	// Frameless: the owner ignores data bits and parity, in Line and in each KindLine. The
	// device gets those of its rule.
	Frameless bool `cbor:"14,keyasint,omitempty"`
	// Claim names the user to which an outside scheduler has given the device, for example
	// the Kubernetes pod "home/zwave-js-ui". Until the session ends, only a consumer with
	// another claim can take the device. The owner keeps the session for ClaimHold at least.
	// Empty: no scheduler was involved.
	Claim string `cbor:"15,keyasint,omitempty"`
	// Assist asks the owner for help with the protocol of a Z-Wave stick.
	Assist Assist `cbor:"16,keyasint,omitempty"`
	// SinceMillis asks for the device's history of the last so many milliseconds, if the
	// owner keeps one; for monitors only. The owner sends the old records, then the record
	// capture.Live, then new records. Time 0 of the records is that many milliseconds ago.
	// The owner drops no record because the consumer is slow. 0: no history.
	SinceMillis uint64 `cbor:"17,keyasint,omitempty"`
	// Modbus: the consumer can send KindRequest, if the device is a Modbus bus.
	Modbus bool `cbor:"18,keyasint,omitempty"`
	// HUPCL: the consumer of Kind "pty" follows CapabilityHUPCL, or that of Kind "rfc2217" CapabilityHUPCLRFC2217.
	HUPCL bool `cbor:"25,keyasint,omitempty"`
	// PingMillis is the longest interval of PINGs at rest that the consumer accepts. 0: PingAfter.
	PingMillis uint64 `cbor:"20,keyasint,omitempty"`
	// Unopened: no program has the consumer's port open yet. A new session then begins with DTR and
	// RTS as after a close, until a KindModem with AtOpen.
	Unopened bool `cbor:"26,keyasint,omitempty"`
	// Restates are the outputs (line.ModemLines) that the first controls of a new session set. The
	// owner does not move them before, so that they make no pulse.
	Restates uint64 `cbor:"27,keyasint,omitempty"`
	// Zigbee asks the owner to end ASH for a Zigbee stick of Silicon Labs; see KindZigbeeOn.
	Zigbee bool `cbor:"39,keyasint,omitempty"`
}

// Assist is what the owner does for a Z-Wave stick, so that neither the stick nor the
// program has to wait for the network (package bridge/zwave).
type Assist uint8

// The values of key 16 of OPEN and key 10 of ACCEPT.
const (
	AssistNone Assist = 0 // nothing: all bytes pass unchanged
	// AssistStick: the owner acknowledges the frames of the stick.
	AssistStick Assist = 1
	// AssistBoth: the owner also repeats the program's frames until the stick takes them.
	// It has to: the consumer has already acknowledged them to the program.
	AssistBoth Assist = 2
	// AssistZigbee is the assist for a Zigbee stick, in the options of a consumer. OPEN asks for it by
	// Open.Zigbee, since an older owner refuses an unknown value here.
	AssistZigbee Assist = 3
)

// AssistHold is the shortest hold time of a session with an Assist. A Z-Wave program whose
// frames are acknowledged survives a minute of silence; if it had to open the device again,
// it would lose more.
const AssistHold = 2 * time.Minute

// ClaimHold is the shortest hold time of a session with a Claim: long enough for an update
// of the consumer that has to download an image.
const ClaimHold = 5 * time.Minute

// HistoryHold is the shortest hold time of a session with SinceMillis: a reader of history
// prefers to wait for the connection.
const HistoryHold = 10 * time.Minute

// MaxSince bounds Open.SinceMillis.
const MaxSince = 10 * 365 * 24 * time.Hour

// MaxClaim bounds Open.Claim, in bytes.
const MaxClaim = 128

// MaxReplaces bounds Open.Replaces.
const MaxReplaces = 4

// Accept is the body of ACCEPT, the owner's first frame on a stream: it grants the device.
type Accept struct {
	Protocol uint64 `cbor:"1,keyasint"`
	ID       ID     `cbor:"2,keyasint"`
	// Resumed is false when a new session begins, with offsets from 0. That can happen
	// even though the consumer asked to resume.
	Resumed bool `cbor:"3,keyasint"`
	// Next is the offset of the byte that the owner expects next.
	Next uint64 `cbor:"4,keyasint"`
	// Window is how many bytes past the last ACK the owner accepts.
	Window uint64 `cbor:"5,keyasint"`
	// Line are the line settings in force; empty if the port has none.
	Line string `cbor:"6,keyasint"`
	// Capabilities are those of the registry entry; see CapabilityModem and its neighbours.
	Capabilities []string `cbor:"7,keyasint"`
	// HoldMillis is how long the owner keeps the session without a stream, at most 24 hours.
	HoldMillis uint64 `cbor:"8,keyasint"`
	// StaleMillis is max_stale: when a session is resumed, the consumer drops whole bursts that
	// are older. At most 24 hours; 0: never.
	StaleMillis uint64 `cbor:"9,keyasint,omitempty"`
	// Assist is the part of Open.Assist that the owner grants. It grants AssistNone if its
	// version is older, if several consumers may write to the device, or if this consumer
	// only reads along.
	Assist Assist `cbor:"10,keyasint,omitempty"`
	// Modbus grants Open.Modbus. ClockMillis then is the owner's monotonic clock, since the begin
	// of the session.
	Modbus      bool   `cbor:"11,keyasint,omitempty"`
	ClockMillis uint64 `cbor:"12,keyasint,omitempty"`
	// BusMillis is how long a Modbus unit may take to answer; 0: an owner of 0.2.0. BusBits: see
	// BusUnitZero.
	BusMillis uint64 `cbor:"21,keyasint,omitempty"`
	BusBits   uint64 `cbor:"22,keyasint,omitempty"`
	// WaitMillis is for how much longer the owner rejects all Modbus requests. Owners up to 0.4.0 omit it.
	WaitMillis uint64 `cbor:"23,keyasint,omitempty"`
	// PingMillis is the interval of PINGs at rest, at most Open.PingMillis. 0: PingAfter.
	PingMillis uint64 `cbor:"15,keyasint,omitempty"`
	// FollowsOpen: the owner knows Open.Unopened and Control.AtOpen.
	FollowsOpen bool `cbor:"16,keyasint,omitempty"`
	// Raises are the outputs (line.ModemLines) that a KindModem with AtOpen switches on.
	Raises uint64 `cbor:"17,keyasint,omitempty"`
	// Zigbee grants Open.Zigbee, with ClockMillis as for Modbus. Otherwise NoZigbee is "cause; next step".
	// An older owner sends neither.
	Zigbee   bool   `cbor:"39,keyasint,omitempty"`
	NoZigbee string `cbor:"40,keyasint,omitempty"`
	// OutageMillis is for how long the device's bytes have waited before this resume, if that is a second or
	// more. A consumer that only reads cannot measure that itself. Releases up to 0.6.0 neither send nor read it.
	OutageMillis uint64 `cbor:"41,keyasint,omitempty"`
}

type closeBody struct {
	Code       Code   `cbor:"1,keyasint"`
	Text       string `cbor:"2,keyasint,omitempty"`
	KeepsPlace bool   `cbor:"3,keyasint,omitempty"`
}

// encoding is the deterministic one of RFC 8949 section 4.2.1: equal bodies have equal
// bytes.
var encoding = canonical.Encoder()

// decoding bounds nesting and lists far above what a correct peer sends.
var decoding = canonical.Decoder(canonical.Limits{Levels: 4, Elements: 32, Pairs: 32})

// AppendOpen appends an OPEN frame to dst. It fails on a name or text beyond
// its limit.
func AppendOpen(dst []byte, o Open) ([]byte, error) {
	if err := o.check(); err != nil {
		return dst, fmt.Errorf("encode OPEN: %w", err)
	}
	return appendBody(dst, TypeOpen, o)
}

// AppendAccept appends an ACCEPT frame to dst. It fails on a text beyond its
// limit.
func AppendAccept(dst []byte, a Accept) ([]byte, error) {
	if err := a.check(); err != nil {
		return dst, fmt.Errorf("encode ACCEPT: %w", err)
	}
	return appendBody(dst, TypeAccept, a)
}

// AppendClose appends a CLOSE frame to dst; a longer text is cut to MaxText.
func AppendClose(dst []byte, e CloseError) []byte {
	text := e.Text
	for len(text) > MaxText || !validText(text) {
		text = text[:min(len(text)-1, MaxText)]
	}
	out, err := appendBody(dst, TypeClose, closeBody{Code: e.Code, Text: text, KeepsPlace: e.KeepsPlace})
	if err != nil {
		panic(err) // a number and a bounded valid text always encode
	}
	return out
}

// ParseOpen reads the payload of an OPEN frame.
func ParseOpen(payload []byte) (Open, error) {
	var o Open
	if err := parseBody(TypeOpen, payload, &o); err != nil {
		return Open{}, err
	}
	if err := o.check(); err != nil {
		return Open{}, fmt.Errorf("decode OPEN: %w: %w", ErrProtocol, err)
	}
	o.Kind = printable(o.Kind)
	o.User = printable(o.User)
	o.Claim = printable(o.Claim)
	return o, nil
}

// ParseAccept reads the payload of an ACCEPT frame.
func ParseAccept(payload []byte) (Accept, error) {
	var a Accept
	if err := parseBody(TypeAccept, payload, &a); err != nil {
		return Accept{}, err
	}
	if err := a.check(); err != nil {
		return Accept{}, fmt.Errorf("decode ACCEPT: %w: %w", ErrProtocol, err)
	}
	a.NoZigbee = printable(a.NoZigbee)
	return a, nil
}

// ParseClose reads the payload of a CLOSE frame; Remote is set.
func ParseClose(payload []byte) (*CloseError, error) {
	var body closeBody
	if err := parseBody(TypeClose, payload, &body); err != nil {
		return nil, err
	}
	if body.Code == 0 || len(body.Text) > MaxText {
		return nil, fmt.Errorf("decode CLOSE: %w: code %d, text of %d bytes", ErrProtocol, body.Code, len(body.Text))
	}
	return &CloseError{Code: body.Code, Text: printable(body.Text), Remote: true, KeepsPlace: body.KeepsPlace}, nil
}

// ParseControl reads the payload of a CONTROL frame: its offset and its body.
func ParseControl(payload []byte) (offset uint64, c Control, err error) {
	if len(payload) < offsetSize {
		return 0, Control{}, fmt.Errorf("decode CONTROL: %w: %d bytes", ErrProtocol, len(payload))
	}
	offset, body := split(payload)
	if err := parseBody(TypeControl, body, &c); err != nil {
		return 0, Control{}, err
	}
	if c.Kind == 0 || len(c.Line) > MaxText || len(c.Text) > MaxText {
		return 0, Control{}, fmt.Errorf("decode CONTROL: %w: kind %d, line settings of %d bytes, text of %d", ErrProtocol, c.Kind, len(c.Line), len(c.Text))
	}
	c.Line = printable(c.Line)
	c.Text = printable(c.Text)
	return offset, c, nil
}

// appendControl appends a CONTROL frame whose body is already encoded.
func appendControl(dst []byte, offset uint64, body []byte) []byte {
	dst = appendHeader(dst, TypeControl, offsetSize+len(body))
	dst = binary.BigEndian.AppendUint64(dst, offset)
	return append(dst, body...)
}

func appendBody(dst []byte, t Type, body any) ([]byte, error) {
	raw, err := encoding.Marshal(body)
	if err != nil {
		return dst, fmt.Errorf("encode %v: %w", t, err)
	}
	if len(raw) > maxBody {
		return dst, fmt.Errorf("encode %v: %d bytes, the limit is %d", t, len(raw), maxBody)
	}
	return append(appendHeader(dst, t, len(raw)), raw...), nil
}

func parseBody(t Type, payload []byte, body any) error {
	if err := decoding.Unmarshal(payload, body); err != nil {
		return fmt.Errorf("decode %v: %w: %v", t, ErrProtocol, err)
	}
	return nil
}

// Capabilities of a device, in its registry entry and in ACCEPT.
const (
	CapabilityHistory = "history" // a monitor can ask for past records (Open.SinceMillis)
	CapabilityHUPCL   = "hupcl"   // at a program's last close, the consumer switches DTR and RTS off (Control.AtClose)
	CapabilityModbus  = "modbus"  // the owner queues Modbus requests (Open.Modbus)
	CapabilityModem   = "modem"   // consumers can set DTR, RTS and break, and read CTS, DSR, DCD and RI
	CapabilityReset   = "reset:"  // prefix; the name of a reset recipe follows

	CapabilityHUPCLRFC2217 = "hupcl-rfc2217" // as CapabilityHUPCL, at the orderly close of an RFC 2217 client
)

// maxAge is the longest hold and max_stale in ACCEPT, as in the configuration. An owner
// must not make an application wait for weeks.
const maxAge = 24 * time.Hour

func (o Open) check() error {
	switch {
	case o.Protocol == 0:
		return fmt.Errorf("no protocol version")
	case o.Device == "" || len(o.Device) > MaxName || !validText(o.Device):
		return fmt.Errorf("device name of %d bytes, want text of 1 to %d", len(o.Device), MaxName)
	case o.ID == ID{}:
		return fmt.Errorf("no session ID")
	case !o.Resume && o.Next != 0:
		return fmt.Errorf("a new session that expects offset %d", o.Next)
	case o.Take > TakeForce:
		return fmt.Errorf("take %d is not known", o.Take)
	case o.Assist > AssistBoth:
		return fmt.Errorf("assist %d is not known", o.Assist)
	case o.Window == 0:
		return fmt.Errorf("no window")
	case o.SinceMillis > uint64(MaxSince.Milliseconds()):
		return fmt.Errorf("history since %d ms ago, want at most %v", o.SinceMillis, MaxSince)
	case len(o.Replaces) > MaxReplaces:
		return fmt.Errorf("replaces %d sessions, want at most %d", len(o.Replaces), MaxReplaces)
	case len(o.User) > 32 || !validText(o.User):
		return fmt.Errorf("user of %d bytes, want text of at most 32", len(o.User))
	case len(o.Claim) > MaxClaim || !validText(o.Claim):
		return fmt.Errorf("claim of %d bytes, want text of at most %d", len(o.Claim), MaxClaim)
	case len(o.Line) > 64 || !validText(o.Line) || len(o.Kind) > 32 || !validText(o.Kind):
		return fmt.Errorf("line settings of %d and kind of %d bytes, want text of at most 64 and 32", len(o.Line), len(o.Kind))
	}
	return nil
}

func (a Accept) check() error {
	switch {
	case a.Protocol == 0:
		return fmt.Errorf("no protocol version")
	case a.ID == ID{}:
		return fmt.Errorf("no session ID")
	case !a.Resumed && a.Next != 0:
		return fmt.Errorf("a new session that expects offset %d", a.Next)
	case a.Assist > AssistBoth:
		return fmt.Errorf("assist %d is not known", a.Assist)
	case a.Window == 0:
		return fmt.Errorf("no window")
	case len(a.Line) > 64 || !validText(a.Line):
		return fmt.Errorf("line settings of %d bytes, want text of at most 64", len(a.Line))
	case len(a.NoZigbee) > MaxText || !validText(a.NoZigbee):
		return fmt.Errorf("reason of %d bytes, want text of at most %d", len(a.NoZigbee), MaxText)
	case len(a.Capabilities) > 16:
		return fmt.Errorf("%d capabilities, at most 16", len(a.Capabilities))
	case max(a.HoldMillis, a.StaleMillis) > uint64(maxAge.Milliseconds()):
		return fmt.Errorf("hold of %d ms and max_stale of %d ms, want at most %v", a.HoldMillis, a.StaleMillis, maxAge)
	}
	for _, word := range a.Capabilities {
		if len(word) > 32 || !validText(word) {
			return fmt.Errorf("capability of %d bytes, want text of at most 32", len(word))
		}
	}
	return nil
}

// validText reports whether s is a CBOR text (RFC 8949 section 3.1, major type 3).
func validText(s string) bool { return utf8.ValidString(s) }

// printable replaces characters of a peer's text that could control a person's terminal.
func printable(s string) string {
	return strings.Map(func(r rune) rune {
		if unicode.IsGraphic(r) {
			return r
		}
		return ' '
	}, s)
}
