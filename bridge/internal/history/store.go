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
	// Open calls each with the stored batches of a device, the oldest first, and returns its file. It
	// closes a file of that device that is still open.
	Open(device string, source Source, each func(batch []byte)) File
	// Retain deletes the files of all other devices, open or not. devices has the name that each of them
	// has from now on, by its present name. A file that gets another name is closed, and replaces
	// the file of that name.
	Retain(devices map[string]string)
}

// Source has the batches of a file. Calls of its functions must not overlap.
type Source struct {
	MaxSize int64                   // of the file, in bytes
	New     func() iter.Seq[[]byte] // the batches that follow those of the last call of New or All
	All     func() iter.Seq[[]byte] // batches that replace the file; they fill about half of MaxSize
}

// File is the open file of one device.
type File interface {
	// Changed says that Source.New has batches. It never blocks.
	Changed()
	// Close writes what has changed. Later calls of both methods do nothing.
	Close()
}

// A batch has records of package capture from one run of the agent. Numbers are big endian.
//
//	version, 1 (1) | ID of the run (8) | number of the batch (4) | begin of the run (8) | records
//
// The times of the records count from the begin of the run, on the monotonic clock. The begin is in
// nanoseconds since 1970, by the wall clock at the time of the write. The last batch of a run dates all
// its records: a host without a battery learns the time only after its start. A missing number is a gap.
const (
	batchVersion = 1
	batchHeader  = 21
	// minFileSize is the least bound of a file, in bytes: the headers need room too.
	minFileSize = 4096
	// clockSlack is the error of a wall clock that is not worth a write or a warning.
	clockSlack = 5 * time.Second
	// The reads of gatherTime share a record in the file, until it has maxGathered bytes. A UART hands
	// over each byte alone, and the header of a record has 11 bytes.
	coalesceTime = 20 * time.Millisecond
	maxCoalesced = 256
)

// isStored reports whether an event goes into the file: only the device's bytes, and their gaps.
func isStored(e capture.Event) bool {
	return e.Kind == capture.FromDevice || (e.Kind == capture.Gap && e.Direction == capture.FromDevice)
}

func appendGap(records []byte, at time.Duration) []byte {
	return capture.Append(records, capture.Event{Kind: capture.Gap, At: at, Direction: capture.FromDevice, Unknown: true})
}

// coalesce joins the records of the device's bytes that follow each other closely. They get the time of the first.
func coalesce(records []byte) (coalesced []byte) {
	for len(records) > 0 {
		first, n, _ := capture.Decode(records) // the history wrote them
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

// Store copies a history to its file, while the rule has keep_history.
type Store struct {
	buffer *Buffer
	files  Files // nil: no history is stored
	device string
	run    uint64 // ID of this run

	mu     sync.Mutex // guards the next three fields; held while the file is opened or closed
	file   File
	size   int // of the history when file was opened; 0: there is no file
	closed bool

	storedBegin atomic.Int64 // the begin of this run, as the file has it; 0: the file has nothing of this run

	// Only the functions of Source use these.
	written uint64 // offset in the history up to which the file has the records
	number  uint32 // of the last batch
}

// Open loads what earlier runs have stored. The history must be empty.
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

// ContinueFrom is open for a history that has taken the records of another. It continues their file, which is closed.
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

// Resize applies a changed rule. Whoever calls it deletes a file that is not wanted any more.
func (f *Store) Resize(size int) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.closed || f.sizeFor(size) == f.size {
		return
	}
	f.closeLocked()
	f.size = f.sizeFor(size)
	if f.size > 0 {
		f.file = f.files.Open(f.device, f.source(), func([]byte) {}) // the history has all of it
		f.buffer.setOnChange(f.file.Changed)
		f.file.Changed()
	}
}

// Close writes the rest.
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

// batches returns the stored kinds of records from an offset on, without the first skip bytes of them.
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

// clockWasSet reports whether the wall clock was set since the last write.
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

// batchLoader decodes the batches of a file into a history.
type batchLoader struct {
	buffer *Buffer
	run    pastRun // of the last batch
	number uint32
	hasRun bool
}

// load decodes a batch. It skips what it does not understand, and then adds a gap.
func (l *batchLoader) load(batch []byte) {
	if len(batch) < batchHeader || batch[0] != batchVersion {
		return // the number of the next batch shows the gap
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
