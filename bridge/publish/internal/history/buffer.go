package history

import (
	"slices"
	"sync"
	"time"

	"github.com/serialspan/serialspan/bridge/capture"
	"github.com/serialspan/serialspan/bridge/session"
)

// Buffer keeps the most recent events of a device's port in memory. If a Store has loaded records of earlier runs,
// they come first. The zero value keeps nothing until Resize is called. A Buffer is safe for concurrent use.
//
// An offset counts the bytes of all records that were ever added, including dropped ones:
//
//	dropped ──▶│ records, oldest first │◀── added
//	           start                 start + len(records)
type Buffer struct {
	mu       sync.Mutex
	size     int           // maximum length of records, in bytes
	began    time.Time     // the times of this run's records are relative to this time
	records  []byte        // whole records of package capture
	start    uint64        // offset of records[0], which is the number of bytes dropped
	added    chan struct{} // closed when records are added; nil if no reader is waiting
	past     []pastRun     // earlier runs that still have records, oldest first
	onChange func()        // called when a record for the file is added; nil if there is no file
}

// Resize sets the maximum size in bytes, and drops the oldest records if necessary. 0 disables the history.
func (h *Buffer) Resize(size int) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.began.IsZero() {
		h.began = time.Now()
	}
	h.size = size
	h.dropLocked(size)
}

// MoveFrom moves old's records to h, which must not be in use yet. Afterwards old keeps nothing.
func (h *Buffer) MoveFrom(old *Buffer) {
	old.mu.Lock()
	defer old.mu.Unlock()
	h.began = old.began
	h.records = old.records
	h.start = old.start
	h.past = old.past
	old.start += uint64(len(old.records))
	old.size = 0
	old.records = nil
	old.past = nil
	h.Resize(h.size)
}

// Add appends an event, and sets its time to now. If the buffer is full, it drops the oldest records.
func (h *Buffer) Add(e capture.Event) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.size == 0 {
		return
	}
	e.At = time.Since(h.began)
	h.records = capture.Append(h.records, e)
	if len(h.records) > h.size {
		h.dropLocked(h.size / 4 * 3) // drop a quarter at a time, because each drop copies the remaining records
	}
	if h.added != nil {
		close(h.added)
		h.added = nil
	}
	if h.onChange != nil && isStored(e) {
		h.onChange()
	}
}

// setOnChange sets the function that is called for each record that belongs in the file. That function must not
// block.
func (h *Buffer) setOnChange(changed func()) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.onChange = changed
}

// bounds returns the offset of the first record, and the offset after the last.
func (h *Buffer) bounds() (start, end uint64) {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.start, h.start + uint64(len(h.records))
}

// dropLocked drops the oldest records until at most size bytes are left. The caller holds mu.
func (h *Buffer) dropLocked(size int) {
	cut := 0
	for len(h.records)-cut > size {
		_, n, err := capture.Decode(h.records[cut:])
		if n == 0 || err != nil {
			break // cannot happen, because this package encoded the records
		}
		cut += n
	}
	h.start += uint64(cut)
	h.past = slices.DeleteFunc(h.past, func(run pastRun) bool { return run.end <= h.start })
	kept := copy(h.records, h.records[cut:])
	h.records = h.records[:kept]
	if size == 0 {
		h.records = nil
	}
}

// find returns the offset of the first record that is not older than age, and the offset after the last record. It
// also returns the runs, placed on a timeline whose zero is age ago.
func (h *Buffer) find(age time.Duration) (first, end uint64, runs []placedRun) {
	h.mu.Lock()
	defer h.mu.Unlock()
	runs = place(h.past, h.wallBeginLocked(), age-time.Since(h.began))
	at := 0
	for run := 0; at < len(h.records); {
		for h.start+uint64(at) >= runs[run].end {
			run++
		}
		e, n, err := capture.Decode(h.records[at:])
		if n == 0 || err != nil || e.At+runs[run].shift >= 0 {
			break
		}
		at += n
	}
	return h.start + uint64(at), h.start + uint64(len(h.records)), runs
}

// next returns a chunk of the records between the offsets from and limit, and the offset after that chunk. If
// there are no records yet, added is closed when some arrive. If the record at from was dropped, next returns no
// records, lost is true, and after is the offset of the oldest record.
func (h *Buffer) next(from, limit uint64) (records []byte, after uint64, lost bool, added <-chan struct{}) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if from < h.start {
		return nil, h.start, true, nil
	}
	have := h.records[from-h.start:]
	size := 0
	for size < session.MaxData && from+uint64(size) < limit {
		_, n, err := capture.Decode(have[size:])
		if n == 0 || err != nil {
			break
		}
		size += n
	}
	if size == 0 && h.added == nil {
		h.added = make(chan struct{})
	}
	return slices.Clone(have[:size]), from + uint64(size), false, h.added
}
