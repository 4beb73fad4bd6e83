package history

import (
	"iter"
	"math"
	"slices"
	"time"

	"github.com/serialspan/serialspan/bridge/capture"
	"github.com/serialspan/serialspan/bridge/session"
)

// pastRun is an earlier run of the agent, whose records were loaded from the file. The file determines the order
// of the runs. The wall clock is only used for the times that are displayed.
type pastRun struct {
	id    uint64
	began int64         // start of the run, in nanoseconds since 1970
	last  time.Duration // time of the run's last record, relative to began
	end   uint64        // offset in the buffer after the run's last record
}

// addPast adds records of an earlier run. It must not be called after the first call to Add.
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

// wallBegin returns the start of this run in nanoseconds since 1970, according to the current wall clock.
func (h *Buffer) wallBegin() int64 {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.wallBeginLocked()
}

func (h *Buffer) wallBeginLocked() int64 {
	now := time.Now()
	return now.UnixNano() - int64(now.Sub(h.began))
}

// placedRun is a run with its position on a monitor's timeline.
type placedRun struct {
	end       uint64        // offset after the run's last record
	shift     time.Duration // added to a record's time to get the time on the monitor's timeline
	isGuessed bool          // the wall clock was or is wrong, so the run is placed as late as possible
}

// place puts the runs on a monitor's timeline. It returns them oldest first, with the current run last. shift and
// wallBegin are the shift and the start of the current run. Each run ends before the next begins, whatever the
// wall clock says.
func place(past []pastRun, wallBegin int64, shift time.Duration) []placedRun {
	runs := []placedRun{{end: math.MaxUint64, shift: shift}}
	next := time.Duration(0) // start of the following run, relative to the start of the current run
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

// restartEvents returns the events that mark the agent's restart between two runs.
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

// storedPiece holds records for the file that all belong to one run.
type storedPiece struct {
	run     pastRun // zero for the current run
	records []byte
}

// stored iterates over the records between two offsets that belong in the file. It holds mu only briefly for each
// piece. It replaces records that the buffer has dropped with a gap.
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
				e, n, _ := capture.Decode(records) // cannot fail, because this package encoded the records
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

// runAt returns the earlier run that contains the record at offset, or zero for the current run.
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
