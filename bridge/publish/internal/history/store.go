package history

import (
	"encoding/binary"
	"iter"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/serialspan/serialspan/bridge/capture"
	"github.com/serialspan/serialspan/bridge/session"
)

// Files stores the histories of devices, each as a bounded sequence of batches.
type Files interface {
	// Open calls each for every stored batch of a device, oldest first, and returns the device's file. If that
	// device already has an open file, Open closes it.
	Open(device string, source Source, each func(batch []byte)) File
}

// Source provides the batches for a file. Calls to its functions must not overlap.
type Source struct {
	MaxSize int64                   // maximum size of the file, in bytes
	New     func() iter.Seq[[]byte] // returns the batches that were added since the last call to New or All
	All     func() iter.Seq[[]byte] // returns batches that replace the file's content, about half of MaxSize at most
}

// File is the open file of one device.
type File interface {
	// Changed signals that Source.New has batches to write. It never blocks.
	Changed()
	// Close writes any pending batches. Later calls to either method do nothing.
	Close()
}

// A batch holds records of package capture from one run of the agent. Numbers are big endian.
//
//	version, 1 (1) | ID of the run (8) | number of the batch (4) | start of the run (8) | records
//
// The times of the records are relative to the start of the run, and use the monotonic clock. The start is in
// nanoseconds since 1970, according to the wall clock when the batch was written. The start in a run's last batch
// applies to all of its records, because a host without a clock battery only learns the time after it boots. A
// missing batch number indicates a gap.
const (
	batchVersion = 1
	batchHeader  = 21
	// minFileSize is the lowest size limit for a file, in bytes. It leaves room for the headers.
	minFileSize = 4096
	// clockSlack is the largest wall clock error that causes neither a write nor a warning.
	clockSlack = 5 * time.Second
	// Reads within coalesceTime share one record in the file, of up to maxCoalesced bytes. This saves space,
	// because a UART delivers each byte separately, and a record's header has 11 bytes.
	coalesceTime = 20 * time.Millisecond
	maxCoalesced = 256
)

// isStored reports whether an event belongs in the file. Only bytes from the device and gaps in them do.
func isStored(e capture.Event) bool {
	return e.Kind == capture.FromDevice || (e.Kind == capture.Gap && e.Direction == capture.FromDevice)
}

func appendGap(records []byte, at time.Duration) []byte {
	return capture.Append(records, capture.Event{Kind: capture.Gap, At: at, Direction: capture.FromDevice, Unknown: true})
}

// coalesce merges records of bytes from the device that follow each other closely. A merged record has the time of
// its first part.
func coalesce(records []byte) (coalesced []byte) {
	for len(records) > 0 {
		first, n, _ := capture.Decode(records) // cannot fail, because this package encoded the records
		first.Data = slices.Clip(first.Data)
		records = records[n:]
		for first.Kind == capture.FromDevice && len(records) > 0 {
			next, n, _ := capture.Decode(records)
			if next.Kind != capture.FromDevice || next.At-first.At >= coalesceTime || len(first.Data)+len(next.Data) > maxCoalesced {
				break
			}
			first.Data = append(first.Data, next.Data...)
			records = records[n:]
		}
		coalesced = capture.Append(coalesced, first)
	}
	return coalesced
}

// Store copies a Buffer to a device's file. Call Open or ContinueFrom before the other methods, and Close at the
// end.
type Store struct {
	buffer *Buffer
	files  Files // nil if histories are not stored
	device string
	run    uint64 // ID of this run

	mu     sync.Mutex // guards file, size and closed; held while the file is opened or closed
	file   File
	size   int // size of the history when the file was opened; 0 if there is no file
	closed bool

	storedBegin atomic.Int64 // start of this run as last written to the file; 0 if nothing of this run was written

	// Only the functions of Source use the following fields.
	written uint64 // offset in the buffer up to which records have been passed to the file
	number  uint32 // number of the last batch
}

// Open loads the records of earlier runs into h, which must be empty, and starts to store new records. size is the
// size of the history in bytes. If size is 0 or files is nil, nothing is loaded or stored.
func (f *Store) Open(h *Buffer, files Files, device string, size int) {
	f.buffer = h
	f.files = files
	f.device = device
	f.run = rand.Uint64()
	f.size = f.sizeFor(size)
	if f.size > 0 {
		loader := batchLoader{buffer: h}
		f.file = files.Open(f.device, f.source(), func(batch []byte) {
			loader.load(batch)
			_, f.written = h.bounds()
		})
		h.setOnChange(f.file.Changed)
	}
}

// ContinueFrom is like Open, but for a buffer that has taken over the records of old's buffer. It continues old's
// file. old must be closed.
func (f *Store) ContinueFrom(old *Store, h *Buffer, device string, size int) {
	f.buffer = h
	f.files = old.files
	f.device = device
	f.run = old.run
	f.written = old.written
	f.number = old.number
	f.storedBegin.Store(old.storedBegin.Load())
	f.Resize(size)
}

func (f *Store) sizeFor(size int) int {
	if f.files == nil {
		return 0
	}
	return size
}

// Resize reopens the file with a new size. If size is 0, it only closes the file, and the caller must delete it.
func (f *Store) Resize(size int) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.closed || f.sizeFor(size) == f.size {
		return
	}
	f.closeLocked()
	f.size = f.sizeFor(size)
	if f.size > 0 {
		f.file = f.files.Open(f.device, f.source(), func([]byte) {}) // the buffer already holds the file's records
		f.buffer.setOnChange(f.file.Changed)
		f.file.Changed()
	}
}

// Close writes the remaining records and closes the file.
func (f *Store) Close() {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.closed = true
	if f.file != nil && f.clockWasSet(f.buffer.wallBegin()) {
		f.file.Changed()
	}
	f.closeLocked()
}

func (f *Store) closeLocked() {
	if f.file != nil {
		f.buffer.setOnChange(nil)
		f.file.Close()
		f.file = nil
	}
}

func (f *Store) source() Source {
	size := max(f.size, minFileSize)
	return Source{
		MaxSize: int64(size),
		New:     func() iter.Seq[[]byte] { return f.batches(f.written, 0) },
		All: func() iter.Seq[[]byte] {
			start, end := f.buffer.bounds()
			skip := -size / 2
			for piece := range f.buffer.stored(start, end) {
				skip += len(piece.records)
			}
			return f.batches(start, skip)
		},
	}
}

// batches encodes the records from offset from onwards that belong in the file. It omits the oldest of them, until
// it has omitted at least skip bytes.
func (f *Store) batches(from uint64, skip int) iter.Seq[[]byte] {
	_, end := f.buffer.bounds()
	f.written = end
	began := f.buffer.wallBegin()

	return func(yield func([]byte) bool) {
		for piece := range f.buffer.stored(from, end) {
			for skip > 0 && len(piece.records) > 0 {
				_, n, _ := capture.Decode(piece.records)
				skip -= n
				piece.records = piece.records[n:]
			}
			if len(piece.records) == 0 {
				continue
			}

			if piece.run == (pastRun{}) {
				piece.run.id = f.run
				piece.run.began = began
				f.storedBegin.Store(began)
			}
			if !yield(f.batch(piece.run, piece.records)) {
				return
			}
		}

		if f.clockWasSet(began) {
			f.storedBegin.Store(began)
			yield(f.batch(pastRun{id: f.run, began: began}, nil))
		}
	}
}

// clockWasSet reports whether the wall clock has been changed by more than clockSlack since the last write.
func (f *Store) clockWasSet(began int64) bool {
	dated := f.storedBegin.Load()
	return dated != 0 && time.Duration(began-dated).Abs() > clockSlack
}

func (f *Store) batch(run pastRun, records []byte) []byte {
	f.number++
	b := append(make([]byte, 0, batchHeader+len(records)), batchVersion)
	b = binary.BigEndian.AppendUint64(b, run.id)
	b = binary.BigEndian.AppendUint32(b, f.number)
	b = binary.BigEndian.AppendUint64(b, uint64(run.began))
	return append(b, records...)
}

// batchLoader decodes the batches of a file into a Buffer.
type batchLoader struct {
	buffer *Buffer
	run    pastRun // the run that the last batch belongs to
	number uint32
	hasRun bool
}

// load decodes a batch. It replaces any data that it cannot decode with a gap.
func (l *batchLoader) load(batch []byte) {
	if len(batch) < batchHeader || batch[0] != batchVersion {
		return // the next batch's number reveals the gap
	}

	id := binary.BigEndian.Uint64(batch[1:])
	number := binary.BigEndian.Uint32(batch[9:])
	var records []byte
	if !l.hasRun || id != l.run.id {
		l.run = pastRun{id: id}
	} else if number != l.number+1 {
		records = appendGap(records, l.run.last)
	}
	l.hasRun = true
	l.number = number
	l.run.began = int64(binary.BigEndian.Uint64(batch[13:]))

	for rest := batch[batchHeader:]; len(rest) > 0; {
		e, n, err := capture.Decode(rest)
		isDamaged := n == 0 || err != nil
		if isDamaged || !isStored(e) || e.At > session.MaxSince {
			records = appendGap(records, l.run.last)
			break
		}
		l.run.last = max(l.run.last, e.At)
		e.At = l.run.last
		records = capture.Append(records, e)
		rest = rest[n:]
	}

	l.buffer.addPast(l.run, records)
}
