package history

import (
	"iter"
	"math"
	"slices"
	"time"

	"github.com/serialspan/serialspan/bridge/capture"
	"github.com/serialspan/serialspan/bridge/session"
)

// pastRun is an earlier run of the agent, whose records a history has loaded from its file. Their
// order is that of the file. The wall clock only gives them times to show.
type pastRun struct {
	id    uint64
	began int64         // time zero of its records, in nanoseconds since 1970
	last  time.Duration // time of its last record
	end   uint64        // offset in the history after its last record
}

// addPast adds records of an earlier run. All calls come before the first of add.
func (h *Buffer) addPast(run pastRun, records []byte) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if n := len(h.past); n > 0 && h.past[n-1].id == run.id {
		h.past = h.past[:n-1]
	} else if len(records) == 0 {
		return
	}
	h.records = append(h.records, records...)
	run.end = h.start + uint64(len(h.records))
	h.past = append(h.past, run)
	if len(h.records) > h.size {
		h.dropLocked(h.size / 4 * 3)
	}
}

// wallBegin returns time zero of this run's records in nanoseconds since 1970, as the wall clock says now.
func (h *Buffer) wallBegin() int64 {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.wallBeginLocked()
}

func (h *Buffer) wallBeginLocked() int64 {
	now := time.Now()
	return now.UnixNano() - int64(now.Sub(h.began))
}

// placedRun is a run on the time line of a monitor.
type placedRun struct {
	end       uint64        // offset after its last record
	shift     time.Duration // turns the time of a record into that of the monitor
	isGuessed bool          // the wall clock was wrong, then or now; its times are the latest possible
}

// place returns the runs, the oldest first and this one last. shift is that of this run, and
// wallBegin its begin. A run ends before the next begins, whatever the wall clock says.
func place(past []pastRun, wallBegin int64, shift time.Duration) []placedRun {
	runs := []placedRun{{end: math.MaxUint64, shift: shift}}
	next := time.Duration(0) // begin of the next run, counted from that of this one
	for _, run := range slices.Backward(past) {
		latest := max(next-run.last, -2*session.MaxSince)
		began, isGuessed := latest, true
		isPlausible := run.began > wallBegin-int64(session.MaxSince) && run.began <= wallBegin+int64(latest+clockSlack)
		if isPlausible {
			began, isGuessed = min(time.Duration(run.began-wallBegin), latest), false
		}
		runs = append(runs, placedRun{end: run.end, shift: shift + began, isGuessed: isGuessed})
		next = began
	}
	slices.Reverse(runs)
	return runs
}

// restartEvents returns what a monitor gets between two runs.
func restartEvents(before, after placedRun) []capture.Event {
	text := capture.RestartNote
	if before.isGuessed {
		text += "; its clock was changed, so the bytes above may be older than shown"
	}
	return []capture.Event{
		{Kind: capture.Gap, At: after.shift, Direction: capture.FromDevice, Unknown: true},
		{Kind: capture.Note, At: after.shift, Text: text},
	}
}

// storedPiece has records that go into the file, all of one run.
type storedPiece struct {
	run     pastRun // zero: this run
	records []byte
}

// stored returns the records between two offsets that go into the file. It holds mu only briefly for
// each piece. Records that the history has dropped are a gap.
func (h *Buffer) stored(from, to uint64) iter.Seq[storedPiece] {
	return func(yield func(storedPiece) bool) {
		for afterGap := false; from < to; {
			piece, limit := storedPiece{run: h.runAt(from)}, to
			if piece.run != (pastRun{}) {
				limit = min(to, piece.run.end)
			}
			records, after, lost, _ := h.next(from, limit)
			from = after
			afterGap = afterGap || lost
			for len(records) > 0 {
				e, n, _ := capture.Decode(records) // the history wrote them
				if afterGap {
					piece.records = appendGap(piece.records, e.At)
					afterGap = false
				}
				if isStored(e) {
					piece.records = append(piece.records, records[:n]...)
				}
				records = records[n:]
			}
			piece.records = coalesce(piece.records)
			if len(piece.records) > 0 && !yield(piece) {
				return
			}
		}
	}
}

// runAt returns the run of the record at an offset; zero: this run.
func (h *Buffer) runAt(offset uint64) pastRun {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, run := range h.past {
		if offset < run.end {
			return run
		}
	}
	return pastRun{}
}
