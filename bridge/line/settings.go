package line

import (
	"errors"
	"fmt"
	"regexp"
	"strconv"
	"strings"
)

// ErrSettings is wrapped by every error of Parse and Settings.Check.
var ErrSettings = errors.New("invalid line settings")

// Parity is the parity bit of a character.
type Parity uint8

// The parities, in the order of their text letters "noems".
const (
	ParityNone Parity = iota
	ParityOdd
	ParityEven
	ParityMark
	ParitySpace
)

const parityLetters = "noems"

// StopBits is the length of the stop bit.
type StopBits uint8

// The stop bits. StopOne is the zero value.
const (
	StopOne StopBits = iota
	StopOneAndHalf
	StopTwo
)

// Flow is the flow control by the driver.
type Flow uint8

// The flow controls. FlowNone is the zero value.
const (
	FlowNone    Flow = iota
	FlowRTSCTS       // hardware, by the RTS and CTS lines
	FlowXONXOFF      // software, by the bytes 0x11 and 0x13 in both directions
)

// Settings are the line settings of a serial line, comparable with ==. The
// zero value means "not given": Check refuses it, its text form is empty.
type Settings struct {
	Baud     uint32 // bit/s, from 1; rates without a Unix constant are allowed
	DataBits uint8  // 5 to 8
	Parity   Parity
	StopBits StopBits
	Flow     Flow
}

// Default returns 115200n81, what most USB sticks want.
func Default() Settings { return Settings{Baud: 115200, DataBits: 8} }

// Parse reads the text form, in lower or upper case. An empty text is an error, but UnmarshalText
// accepts it.
func Parse(text string) (Settings, error) {
	lower := strings.ToLower(text)
	frame, flow, hasFlow := strings.Cut(lower, "/")
	digits := len(frame) - len(strings.TrimLeft(frame, "0123456789"))
	number, rest := frame[:digits], frame[digits:]
	if number == "" || len(rest) < 3 {
		return Settings{}, refuse(text, `expected a value such as "115200n81"`)
	}

	baud, err := strconv.ParseUint(number, 10, 32)
	if err != nil || number[0] == '0' {
		return Settings{}, refuse(text, "the baud rate must be a whole number from 1 to 4294967295")
	}
	s := Settings{Baud: uint32(baud), DataBits: rest[1] - '0'}

	letter := strings.IndexByte(parityLetters, rest[0])
	if letter < 0 {
		return Settings{}, refuse(text, "the parity must be one of n, o, e, m, s")
	}
	s.Parity = Parity(letter)

	switch rest[2:] {
	case "1":
		s.StopBits = StopOne
	case "1.5":
		s.StopBits = StopOneAndHalf
	case "2":
		s.StopBits = StopTwo
	default:
		return Settings{}, refuse(text, "the stop bits must be 1, 1.5 or 2")
	}

	switch {
	case !hasFlow:
	case flow == "rtscts":
		s.Flow = FlowRTSCTS
	case flow == "xonxoff":
		s.Flow = FlowXONXOFF
	default:
		return Settings{}, refuse(text, "the flow control must be rtscts or xonxoff")
	}

	if err := s.Check(); err != nil {
		return Settings{}, fmt.Errorf("parse line settings %.32q: %w", text, err)
	}
	return s, nil
}

func refuse(text, why string) error {
	return fmt.Errorf("parse line settings %.32q: %w: %s", text, ErrSettings, why)
}

// Check checks that the settings are complete and possible. Its errors wrap ErrSettings. A device's
// driver may still refuse them.
func (s Settings) Check() error {
	switch {
	case s.Baud == 0:
		return fmt.Errorf("%w: the baud rate is missing", ErrSettings)
	case s.DataBits < 5 || s.DataBits > 8:
		return fmt.Errorf("%w: the data bits must be 5 to 8", ErrSettings)
	case s.Parity > ParitySpace:
		return fmt.Errorf("%w: unknown parity %d", ErrSettings, s.Parity)
	case s.StopBits > StopTwo:
		return fmt.Errorf("%w: unknown stop bits %d", ErrSettings, s.StopBits)
	case s.StopBits == StopOneAndHalf && s.DataBits != 5:
		return fmt.Errorf("%w: 1.5 stop bits require 5 data bits", ErrSettings)
	case s.StopBits == StopTwo && s.DataBits == 5:
		return fmt.Errorf("%w: 5 data bits require 1 or 1.5 stop bits", ErrSettings)
	case s.Flow > FlowXONXOFF:
		return fmt.Errorf("%w: unknown flow control %d", ErrSettings, s.Flow)
	}
	return nil
}

// WithFrameOf returns s with the data bits and the parity of the device's settings, and with stop bits
// that are possible with them. Programs on a PTY need it: they can't choose data bits and parity. If
// device is zero, it returns s.
func (s Settings) WithFrameOf(device Settings) Settings {
	if device.IsZero() {
		return s
	}
	s.DataBits, s.Parity = device.DataBits, device.Parity
	if s.StopBits != StopOne {
		s.StopBits = StopTwo
		if s.DataBits == 5 {
			s.StopBits = StopOneAndHalf
		}
	}
	return s
}

// Near reports whether s and other are the same for two UARTs that talk to each other: the higher
// baud rate is at most 3 % above the lower, and all else is equal. A chip divides a clock, so its
// driver may report 115384 when it was asked for 115200.
//
// Near compares a request with its result. Two requests that are near, such as 250000 and 256000,
// are still different requests.
func (s Settings) Near(other Settings) bool {
	low, high := uint64(min(s.Baud, other.Baud)), uint64(max(s.Baud, other.Baud))
	s.Baud = other.Baud
	return s == other && high*100 <= low*103
}

// IsZero reports whether s is the zero value: no settings.
func (s Settings) IsZero() bool { return s == Settings{} }

// String returns the text form that Parse reads, empty for the zero value.
// For settings that Check refuses, it returns a text that Parse refuses too.
func (s Settings) String() string {
	if s.IsZero() {
		return ""
	}
	if err := s.Check(); err != nil {
		return fmt.Sprintf("invalid(%d,%d,%d,%d,%d)", s.Baud, s.DataBits, s.Parity, s.StopBits, s.Flow)
	}
	b := make([]byte, 0, len("4294967295n51.5/xonxoff"))
	b = strconv.AppendUint(b, uint64(s.Baud), 10)
	b = append(b, parityLetters[s.Parity], '0'+s.DataBits)
	b = append(b, [...]string{"1", "1.5", "2"}[s.StopBits]...)
	b = append(b, [...]string{"", "/rtscts", "/xonxoff"}[s.Flow]...)
	return string(b)
}

// MarshalText returns the text form; the zero value gives an empty text.
func (s Settings) MarshalText() ([]byte, error) {
	if !s.IsZero() {
		if err := s.Check(); err != nil {
			return nil, fmt.Errorf("write line settings: %w", err)
		}
	}
	return []byte(s.String()), nil
}

// UnmarshalText is Parse, but it also reads the other spellings that the package comment lists. An
// empty text gives the zero value.
func (s *Settings) UnmarshalText(text []byte) error {
	if len(text) == 0 {
		*s = Settings{}
		return nil
	}
	parsed, err := parseSpelling(string(text))
	if err != nil {
		return err
	}
	*s = parsed
	return nil
}

// The parts of the usual spellings, in lower case.
const (
	gapPattern    = `[\s\x{a0},;:/_@-]`
	baudPattern   = `(?:(?P<baud>\d+)|(?P<kilo>\d+)(?:k(?P<rest>\d{0,3})|\.(?P<rest>\d{1,3})\s*k))(?:\s*(?:bauds?|bd|bps|bit/s))?`
	dataPattern   = `(?P<data>\d)`
	parityPattern = `(?P<parity>none|odd|even|mark|space|[noems])`
	stopPattern   = `(?P<stop>1\.5|\d)`
	// In stty's -rtscts the dash means off, so one after a space is no gap.
	flowPattern = `(?:(?:[\s\x{a0},;:/_]+|-)(?:(?P<hard>c?rts[/_-]?cts|hardware)|(?P<soft>xon[/_-]?xoff|software)|none))?`
	// framePattern matches the data bits, parity and stop bits, written as 8N1, 8-N-1, N81, N,8,1 or
	// 8,1,N.
	framePattern = `(?:` + dataPattern + gapPattern + `*` + parityPattern + gapPattern + `*` + stopPattern +
		`|` + parityPattern + gapPattern + `*` + dataPattern + gapPattern + `*` + stopPattern +
		`|` + dataPattern + gapPattern + `+` + stopPattern + gapPattern + `+` + parityPattern + `)`
)

// spellings matches a baud rate before or after a framePattern. It does not allow a digit of the frame
// directly next to the baud rate, because that is ambiguous: 96008n1 could also mean 96008 baud.
var spellings = regexp.MustCompile(`^(?:` +
	baudPattern + `(?:` + gapPattern + `+` + framePattern + `|` + parityPattern + dataPattern + stopPattern + `)?` +
	`|` + framePattern + gapPattern + `+` + baudPattern + `)` + flowPattern + `$`)

// maxSpelling bounds the text that is matched, in bytes.
const maxSpelling = 100

// parseSpelling reads the text form and the other usual spellings that the package comment lists.
func parseSpelling(text string) (Settings, error) {
	s, err := Parse(text)
	if err == nil || len(text) > maxSpelling {
		return s, err
	}

	match := spellings.FindStringSubmatch(strings.ToLower(strings.TrimSpace(text)))
	if match == nil {
		return Settings{}, refuse(text, `expected a value such as "115200n81", "9600 8N1" or "9600e71/rtscts"`)
	}

	part := map[string]string{"parity": "n", "data": "8", "stop": "1"}
	for i, name := range spellings.SubexpNames() {
		if match[i] != "" {
			part[name] = match[i]
		}
	}
	if part["kilo"] != "" {
		part["baud"] = part["kilo"] + (part["rest"] + "000")[:3]
	}

	clean := part["baud"] + part["parity"][:1] + part["data"] + part["stop"]
	switch {
	case part["hard"] != "":
		clean += "/rtscts"
	case part["soft"] != "":
		clean += "/xonxoff"
	}
	return Parse(clean)
}
