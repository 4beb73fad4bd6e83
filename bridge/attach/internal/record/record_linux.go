// Package record defines the format in which a process hands the state of a PTY, a virtual USB stick or a socket
// to its successor. The successor may be an older or a newer release.
package record

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"os"

	"golang.org/x/sys/unix"

	"github.com/serialspan/serialspan/bridge/internal/kernel/pty"
	"github.com/serialspan/serialspan/bridge/internal/uart"
	"github.com/serialspan/serialspan/bridge/line"
	"github.com/serialspan/serialspan/bridge/session"
	"github.com/serialspan/serialspan/bridge/use"
	"github.com/serialspan/serialspan/mesh/canonical"
)

// Record describes a terminal to the next process. It is stored in a memfd, which survives this process
// because the store keeps it together with the PTY's master or the stick's socket.
//
// The record is written whenever a Use or a session begins or ends. Left is nil in those records, which
// means that the process is still running or was killed. On a clean shutdown, the process writes the
// record once more, with Left set.
//
// The record is not updated for each byte. A process can be killed after it has read or delivered bytes,
// and before it has recorded that. Resuming from such a record would silently lose or repeat bytes. So
// the next process resumes a session only from a record with Left. Before it does so, it rewrites the
// record without Left, so that no process can resume from it a second time.
//
//	magic "SSpH" (4) | version (1) | length (4) | CRC-32C of the body (4) | body (length)
//
// Numbers are big endian. The body is CBOR, with the field names as keys; unknown keys are ignored.
// Reading fails with errUnknown if the record has a different version, or a wrong checksum because a
// kill interrupted the write. The next process then assumes that bytes were lost.
type Record struct {
	Device, Link string
	Initial      line.Settings // the terminal's settings before a program changed them
	Wanted       line.Settings // the settings for the next session; zero means those of the device's rule
	Untouched    bool          `cbor:"Untouched,omitempty"` // Wanted comes from the attachment, not from a program
	InUse        bool          // a program had the terminal open
	Kicked       bool          // another consumer has taken the device
	Session      session.ID    // the ID of the current session, or of the prepared next one; zero if there is none
	Left         *Final
	// IsInLongWait is true if the hold time has expired without a hang-up, and no session has begun since.
	IsInLongWait bool `cbor:"IsInLongWait,omitempty"`
	// Client is the address of a socket's client. It is empty for a terminal.
	Client string `cbor:"Client,omitempty"`
}

// Final is the state of an attachment at a clean shutdown of its process.
type Final struct {
	Use      *use.Saved // the suspended Use; nil if no program had the terminal open
	LinesOff bool       // the program had set B0
	Closing  bool       // the program has closed the terminal, but its last bytes are not delivered yet
	Terminal pty.State
	Totals   use.Totals // the counters of all of the attachment's sessions
	Stick    *Stick     `cbor:"Stick,omitempty"` // nil if the terminal is a PTY
	// StoppedAt is when the process stopped reading the terminal, less the age that the unread bytes had by then.
	StoppedAt *Moment `cbor:"StoppedAt,omitempty"`
	// UnreadDate is the date of the unread bytes.
	UnreadDate *Moment `cbor:"UnreadDate,omitempty"`
	// Backlog is nil unless the process had read ahead from a PTY.
	Backlog *Backlog `cbor:"Backlog,omitempty"`
}

// IsIdle reports whether f is the state of a PTY that has no session and no undelivered input.
func (f *Final) IsIdle() bool { return f.Use == nil && f.Backlog == nil && f.Stick == nil }

// Stick is the part of a Final that only a virtual USB stick has.
type Stick struct {
	Port int
	Chip []byte
	UART uart.Saved
}

var errUnknown = errors.New("the record is damaged or from a different version")

const (
	recordMagic  = "SSpH\x02" // the last byte is the format's version
	recordHeader = len(recordMagic) + 4 + 4
	// maxRecord is the maximum size of a record. It allows for a session's window in both directions and
	// for the other fields, with room to spare for larger windows.
	maxRecord = 32 << 20
)

var (
	// encoding is deterministic (RFC 8949 section 4.2.1), so that tests can compare records with golden files.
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

// parseRecord decodes the record at the start of b, and ignores any bytes after it. Its errors wrap
// errUnknown.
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

// NewMemory creates a memfd to hold a record.
func NewMemory() (*os.File, error) {
	const name = "serialspan" // the name appears in /proc/PID/fd
	fd, err := unix.MemfdCreate(name, unix.MFD_CLOEXEC)
	if errors.Is(err, unix.ENOSYS) {
		return newSharedMemory()
	}
	if err != nil {
		return nil, fmt.Errorf("allocate memory for a record: %w", err)
	}
	return os.NewFile(uintptr(fd), name), nil
}

// newSharedMemory stands in for a memfd before Linux 3.17. It returns a deleted file in /dev/shm. A record can
// contain payload, so the temporary directory, which may be on a disk, is not suitable.
func newSharedMemory() (*os.File, error) {
	f, err := os.CreateTemp("/dev/shm", "serialspan")
	if err != nil {
		return nil, fmt.Errorf("allocate memory for a record (before Linux 3.17, /dev/shm must be writable): %w", err)
	}

	if err := os.Remove(f.Name()); err != nil {
		_ = f.Close()
		return nil, fmt.Errorf("hide the memory for a record: %w", err)
	}
	return f, nil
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
