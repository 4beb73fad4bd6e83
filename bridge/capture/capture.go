// Package capture encodes and decodes what a monitor of a serial device sees:
// events, each with its time. They travel as records in a session's stream and
// are kept in files. This package opens neither.
//
// # Record
//
// Numbers are big endian.
//
//	kind (1) | time (8) | length (2) | payload (length)
//
//	FromDevice  1   bytes that the device sent
//	ToDevice    2   bytes that were handed to the device's driver
//	Line        3   line settings from here on, as text: 115200n81
//	Modem       4   mask (1) | on (1): modem lines, bits of line.ModemLines
//	Gap         5   direction (1: FromDevice or ToDevice) | more may be missing (1) | missing bytes (8)
//	Purge       6   dropped bytes (1): 1 sent by the device, 2 on their way to it, 3 both
//	Port        7   0 away or 1 open (1) | reason, as text
//	Note        8   text for people
//	Live        9   nothing: earlier records are from the history, later ones happen now
//
// Time is in nanoseconds since the capture began, on the monotonic clock of
// the device's owner. A kind that a reader does not know is skipped.
//
// # File
//
// Files are pcap, for Wireshark; docs/reference/capture-format.md describes them.
package capture

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/serialspan/serialspan/bridge/line"
)

// SessionKind is the session.Open.Kind of a monitor. Such a session is read-only, and its data consists
// of this package's records.
const SessionKind = "monitor"

// RestartNote starts the text of the Note that separates two runs of a device in a stored history. A new
// run begins when the agent restarts or publishes the device again, for example under a new name.
const RestartNote = "the agent has restarted, or has published the device anew"

// Kind is the type of an event. Numbers are never changed or reused.
type Kind uint8

// The kinds of events; see the package comment.
const (
	FromDevice Kind = 1
	ToDevice   Kind = 2
	Line       Kind = 3
	Modem      Kind = 4
	Gap        Kind = 5
	Purge      Kind = 6
	Port       Kind = 7
	Note       Kind = 8
	Live       Kind = 9
)

// String returns the kind in lower case.
func (k Kind) String() string {
	names := [...]string{"kind 0", "from device", "to device", "line", "modem", "gap", "purge", "port", "note", "live"}
	if int(k) < len(names) {
		return names[k]
	}
	return fmt.Sprintf("kind %d", uint8(k))
}

const (
	headerSize = 11
	// MaxPayload is the maximum size of a record's payload, in bytes.
	MaxPayload = 1<<16 - 1
)

// ErrFormat is wrapped by the errors of Decode and Reader.
var ErrFormat = errors.New("not a capture")

// Event is something that happened at a device. Apart from At and Kind, each field is used only by the
// kinds that its comment names.
type Event struct {
	At   time.Duration // time since the capture began, on the owner's monotonic clock
	Kind Kind
	Data []byte // the bytes of a FromDevice or ToDevice event
	Text string // the settings of a Line event, the reason of a Port event, or the text of a Note
	// Mask holds the modem lines that a Modem event reports, and On holds those that are on.
	Mask, On line.ModemLines
	// In a Gap event, Lost is the number of missing bytes, and Direction is FromDevice or ToDevice.
	// Unknown means that more bytes may be missing.
	Direction Kind
	Lost      uint64
	Unknown   bool
	Bits      uint8 // the directions that a Purge event dropped; see the package comment
	Open      bool  // in a Port event, whether the port is open or unavailable
}

// Append appends the record of e to dst. It truncates the payload to MaxPayload bytes.
func Append(dst []byte, e Event) []byte {
	at := len(dst)
	dst = append(dst, byte(e.Kind))
	dst = binary.BigEndian.AppendUint64(dst, uint64(max(e.At, 0)))
	dst = append(dst, 0, 0)
	dst = appendPayload(dst, e)
	dst = dst[:min(len(dst), at+headerSize+MaxPayload)]
	binary.BigEndian.PutUint16(dst[at+9:], uint16(len(dst)-at-headerSize))
	return dst
}

func appendPayload(dst []byte, e Event) []byte {
	switch e.Kind {
	case FromDevice, ToDevice:
		return append(dst, e.Data...)
	case Line, Note:
		return append(dst, e.Text...)
	case Modem:
		return append(dst, byte(e.Mask), byte(e.On))
	case Gap:
		return binary.BigEndian.AppendUint64(append(dst, byte(e.Direction), flag(e.Unknown)), e.Lost)
	case Purge:
		return append(dst, e.Bits)
	case Port:
		return append(append(dst, flag(e.Open)), e.Text...)
	}
	return dst
}

func flag(is bool) byte {
	if is {
		return 1
	}
	return 0
}

// Decode reads the first record of b and returns its size in bytes. The size is 0,
// without an error, if b does not hold a whole record. Data aliases b. An event of
// an unknown kind has only Kind and At. Errors wrap ErrFormat.
func Decode(b []byte) (e Event, size int, err error) {
	if len(b) < headerSize {
		return Event{}, 0, nil
	}
	size = headerSize + int(binary.BigEndian.Uint16(b[9:]))
	if len(b) < size {
		return Event{}, 0, nil
	}
	at := binary.BigEndian.Uint64(b[1:])
	if int64(at) < 0 {
		return Event{}, 0, fmt.Errorf("decode record: %w: time %d", ErrFormat, at)
	}
	e, err = decodePayload(Kind(b[0]), b[headerSize:size:size])
	e.At = time.Duration(at)
	return e, size, err
}

func decodePayload(k Kind, p []byte) (Event, error) {
	e := Event{Kind: k}
	want := map[Kind]int{Modem: 2, Gap: 10, Purge: 1}[k]
	lacksPortState := k == Port && len(p) == 0
	hasWrongSize := want != 0 && len(p) != want
	if lacksPortState || hasWrongSize {
		return Event{}, fmt.Errorf("decode record: %w: %v of %d bytes", ErrFormat, k, len(p))
	}

	switch k {
	case FromDevice, ToDevice:
		e.Data = p
	case Line, Note:
		e.Text = string(p)
	case Modem:
		e.Mask, e.On = line.ModemLines(p[0]), line.ModemLines(p[1])
	case Gap:
		e.Direction = Kind(p[0])
		e.Unknown = p[1] != 0
		e.Lost = binary.BigEndian.Uint64(p[2:])
	case Purge:
		e.Bits = p[0]
	case Port:
		e.Open = p[0] != 0
		e.Text = string(p[1:])
	}
	return e, nil
}

// Capture files use the little-endian pcap format with nanosecond timestamps
// (https://www.ietf.org/archive/id/draft-ietf-opsawg-pcap-04.html). A file has one file header, and a
// packet header before each record.
const (
	pcapMagic    = 0xa1b23c4d
	pcapLink     = 147 // LINKTYPE_USER0
	packetHeader = 16
)

// Writer writes a capture file. It is not safe for concurrent use.
type Writer struct {
	to  io.Writer
	buf []byte
}

// NewWriter writes the header of a file to w. The caller closes w.
func NewWriter(w io.Writer) (*Writer, error) {
	h := binary.LittleEndian.AppendUint32(nil, pcapMagic)
	h = binary.LittleEndian.AppendUint16(h, 2)
	h = binary.LittleEndian.AppendUint16(h, 4)
	h = append(h, make([]byte, 8)...)
	h = binary.LittleEndian.AppendUint32(h, headerSize+MaxPayload)
	h = binary.LittleEndian.AppendUint32(h, pcapLink)
	if _, err := w.Write(h); err != nil {
		return nil, fmt.Errorf("write capture: %w", err)
	}
	return &Writer{to: w}, nil
}

// Write writes one event.
func (w *Writer) Write(e Event) error {
	w.buf = append(w.buf[:0], make([]byte, packetHeader)...)
	w.buf = Append(w.buf, e)
	at, length := max(e.At, 0), uint32(len(w.buf)-packetHeader)
	binary.LittleEndian.PutUint32(w.buf[0:], uint32(at/time.Second))
	binary.LittleEndian.PutUint32(w.buf[4:], uint32(at%time.Second))
	binary.LittleEndian.PutUint32(w.buf[8:], length)
	binary.LittleEndian.PutUint32(w.buf[12:], length)
	if _, err := w.to.Write(w.buf); err != nil {
		return fmt.Errorf("write capture: %w", err)
	}
	return nil
}
