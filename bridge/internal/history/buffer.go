package history

import (
	"slices"
	"sync"
	"time"

	"github.com/serialspan/serialspan/bridge/capture"
	"github.com/serialspan/serialspan/bridge/session"
)

// Buffer keeps the newest events of a device's port, in memory, for monitors that ask
// for the past. With keep_history, the records of earlier runs come first. The zero value keeps nothing.
//
//	dropped ──▶│ records, oldest first │◀── added
//	           start                 start + len(records)
type Buffer struct {
	mu       sync.Mutex
	size     int           // most bytes of records
	began    time.Time     // time zero of the records
	records  []byte        // whole records of package capture
	start    uint64        // offset of records[0]: how many bytes were dropped
	added    chan struct{} // closed when records are added; nil: nobody waits
	past     []pastRun     // the oldest first; each has a record at least
	onChange func()        // called when a record for the file is added; nil: there is no file
}

// Resize changes how many bytes are kept; 0 switches the history off.
func (h *Buffer) Resize(size int) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.began.IsZero() {
		h.began = time.Now()
	}
	h.size = size
	h.dropLocked(size)
}

// MoveFrom moves the records of old to h, which nobody uses yet. From then on old keeps nothing.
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

// Add keeps an event.
func (h *Buffer) Add(e capture.Event) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.size == 0 {
		return
	}
	e.At = time.Since(h.began)
	h.records = capture.Append(h.records, e)
	if len(h.records) > h.size {
		h.dropLocked(h.size / 4 * 3) // a quarter at once, since it moves the rest
	}
	if h.added != nil {
		close(h.added)
		h.added = nil
	}
	if h.onChange != nil && isStored(e) {
		h.onChange()
	}
}

// setOnChange sets the function that is called for each record that goes into the file. It must not block.
func (h *Buffer) setOnChange(changed func()) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.onChange = changed
}

// bounds returns the offset of the first record, and that of the end.
func (h *Buffer) bounds() (start, end uint64) {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.start, h.start + uint64(len(h.records))
}

// dropLocked drops the oldest records until at most size bytes are left. mu is held.
func (h *Buffer) dropLocked(size int) {
	cut := 0
	for len(h.records)-cut > size {
		_, n, err := capture.Decode(h.records[cut:])
		if n == 0 || err != nil {
			break // impossible: add wrote the records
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

// find returns the offset of the first record that is not older than age, and that of the end.
// The times of the runs count from age ago.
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

// next returns records from an offset on, but none from limit on, and the offset after them. If
// there are none yet, added is closed when there are. If the record at from was dropped, it
// returns no records, and lost is true.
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
