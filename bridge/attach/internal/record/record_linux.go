// Package record is the format in which a process tells the next one about a PTY or a virtual USB
// stick. Both may be of different releases, in either order.
package record

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"os"

	"golang.org/x/sys/unix"

	"github.com/serialspan/serialspan/bridge/internal/pty"
	"github.com/serialspan/serialspan/bridge/internal/uart"
	"github.com/serialspan/serialspan/bridge/line"
	"github.com/serialspan/serialspan/bridge/session"
	"github.com/serialspan/serialspan/bridge/use"
	"github.com/serialspan/serialspan/mesh/canonical"
)

// Record tells the next process about a terminal. It is in memory that survives this
// process: a memfd, which the store keeps next to the PTY's master or the stick's socket.
//
// The record is written whenever an application's use or a session begins or ends. Then Left is
// nil: the process is running, or was killed. When the process ends in good order, it writes the
// record once more, with Left.
//
// The record is not updated for each byte. A process can be killed between reading bytes from
// the terminal and noting that in the record, or between delivering bytes and noting it. Resuming
// from such a record would lose or repeat bytes without anybody noticing. So the next process
// resumes a session only from a record with Left. Before it does so, it writes the record without
// Left, so that no process can resume from it again.
//
//	magic "SSpH" (4) | version (1) | length (4) | CRC-32C of the body (4) | body (length)
//
// Numbers are big endian. The body is CBOR, with the names of the fields as keys; unknown keys
// are ignored. A record of another version, or with a wrong checksum because a kill interrupted
// the write, is errUnknown. Then the next process assumes that bytes were lost.
type Record struct {
	Device, Link string
	Initial      line.Settings // of the terminal before an application set it
	Wanted       line.Settings // for the next session; zero: those of the device's rule
	Untouched    bool          `cbor:"Untouched,omitempty"` // Wanted is the attachment's line; no application has set it
	InUse        bool          // an application had the terminal open
	Kicked       bool          // another consumer has taken the device
	Session      session.ID    // the present one, or the prepared next one; zero: none
	Left         *Final
	// IsInLongWait says that the hold time has expired with "hangup: never", and that no session has begun since.
	IsInLongWait bool `cbor:"IsInLongWait,omitempty"`
}

// Final is the state of an attachment when its process ended in good order.
type Final struct {
	Use      *use.Saved // nil: no application had the terminal open
	LinesOff bool       // the application had set B0
	Closing  bool       // the application has closed; its last bytes are not delivered yet
	Terminal pty.State
	Totals   use.Totals // over all sessions of the attachment
	Stick    *Stick     `cbor:"Stick,omitempty"` // nil: it is a PTY
}

// Stick is the part of a Final that only a virtual USB stick has.
type Stick struct {
	Port int
	Chip []byte
	UART uart.Saved
}

var errUnknown = errors.New("the record is damaged or from a different version")

const (
	recordMagic  = "SSpH\x02" // with the version
	recordHeader = len(recordMagic) + 4 + 4
	// maxRecord bounds a record: two windows of bytes, other fields, and room for larger windows.
	maxRecord = 32 << 20
)

var (
	// encoding is the deterministic one of RFC 8949 section 4.2.1, for the golden files.
	encoding   = canonical.Encoder()
	decoding   = canonical.Decoder(canonical.Limits{Levels: 8, Elements: 16, Pairs: 64})
	castagnoli = crc32.MakeTable(crc32.Castagnoli)
)

func (r Record) encode() ([]byte, error) {
	body, err := encoding.Marshal(r)
	if err == nil && recordHeader+len(body) > maxRecord {
		err = fmt.Errorf("%d bytes exceed the limit of %d", len(body), maxRecord)
	}
	if err != nil {
		return nil, fmt.Errorf("encode record: %w", err)
	}
	b := binary.BigEndian.AppendUint32([]byte(recordMagic), uint32(len(body)))
	return append(binary.BigEndian.AppendUint32(b, crc32.Checksum(body, castagnoli)), body...), nil
}

// parseRecord reads a record; bytes after it are ignored. Its errors wrap errUnknown.
func parseRecord(b []byte) (r Record, err error) {
	if len(b) < recordHeader || string(b[:len(recordMagic)]) != recordMagic {
		return Record{}, fmt.Errorf("decode record: %w: %d bytes", errUnknown, len(b))
	}
	head, body := b[len(recordMagic):recordHeader], b[recordHeader:]
	length := binary.BigEndian.Uint32(head)
	if uint64(length) > uint64(len(body)) || crc32.Checksum(body[:length], castagnoli) != binary.BigEndian.Uint32(head[4:]) {
		return Record{}, fmt.Errorf("decode record: %w: %d bytes of %d, or a wrong checksum", errUnknown, len(body), length)
	}
	if err := decoding.Unmarshal(body[:length], &r); err != nil {
		return Record{}, fmt.Errorf("decode record: %w: %v", errUnknown, err)
	}
	return r, nil
}

// NewMemory makes memory for a record.
func NewMemory() (*os.File, error) {
	const name = "serialspan" // in /proc/PID/fd
	fd, err := unix.MemfdCreate(name, unix.MFD_CLOEXEC)
	if err != nil {
		return nil, fmt.Errorf("allocate memory for a record: %w", err)
	}
	return os.NewFile(uintptr(fd), name), nil
}

// Write replaces the record in f.
func (r Record) Write(f *os.File) error {
	b, err := r.encode()
	if err == nil {
		_, err = f.WriteAt(b, 0)
	}
	if err == nil {
		err = f.Truncate(int64(len(b)))
	}
	return err
}

// Read reads the record in f.
func Read(f *os.File) (Record, error) {
	b, err := io.ReadAll(io.NewSectionReader(f, 0, maxRecord))
	if err != nil {
		return Record{}, err
	}
	return parseRecord(b)
}
