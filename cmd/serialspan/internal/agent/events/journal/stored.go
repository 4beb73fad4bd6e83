package journal

import (
	"cmp"
	"errors"
	"slices"
	"time"

	"github.com/fxamacker/cbor/v2"
)

const (
	// maxRecord is the size of the largest record that Restore reads, in bytes.
	maxRecord = 4096
	// maxRuns is how many runs Restore keeps. Start then drops those that have neither an event nor a
	// day record.
	maxRuns = 2 * maxEvents
	// maxNumber is the largest counter value accepted in a stored record, so that counters cannot
	// overflow.
	maxNumber = 1 << 52
)

// record is the unit that the caller stores, in CBOR. Exactly one field is set. A later record replaces
// the run with the same number, the entry with the same ID, or the same cells of a day. A record with
// none of these fields is from a later version.
type record struct {
	Run   *run   `cbor:"1,keyasint,omitempty"`
	Entry *entry `cbor:"2,keyasint,omitempty"`
	Day   *day   `cbor:"3,keyasint,omitempty"`
}

var errRecord = errors.New("a stored event has values out of range")

// Restore loads a record that NewRecords or AllRecords returned in an earlier run.
func (j *Journal) Restore(data []byte) error {
	var r record
	if len(data) > maxRecord {
		return errRecord
	}
	if err := cbor.Unmarshal(data, &r); err != nil {
		return err
	}
	j.mu.Lock()
	defer j.mu.Unlock()
	switch {
	case r.Run != nil:
		return j.restoreRun(r.Run)
	case r.Entry != nil:
		return j.restoreEntry(r.Entry)
	case r.Day != nil:
		return j.days.restore(r.Day)
	}
	return nil
}

func areValidAges(all ...time.Duration) bool {
	return slices.Min(all) >= 0 && slices.Max(all) <= maxAge
}

// search returns the index of the run with this number, or the index at which it would be inserted.
func (all runs) search(number uint64) (i int, found bool) {
	return slices.BinarySearchFunc(all, number, func(r *run, n uint64) int { return cmp.Compare(r.Number, n) })
}

func (j *Journal) restoreRun(r *run) error {
	isWallValid := r.Wall == 0 || isPlausibleWall(r.Wall)
	areTimesValid := areValidAges(r.Uptime, r.Last) && isWallValid
	if !areTimesValid || r.Number > maxNumber || len(r.Boot) > maxName {
		return errRecord
	}
	j.lastRun = max(j.lastRun, r.Number)
	if i, found := j.runs.search(r.Number); found {
		j.runs[i] = r
	} else {
		j.runs = slices.Insert(j.runs, i, r)
	}
	j.runs = slices.Delete(j.runs, 0, max(0, len(j.runs)-maxRuns))
	return nil
}

func (j *Journal) restoreEntry(e *entry) error {
	areTimesValid := areValidAges(e.First, e.At, e.Shortest, e.Longest) && e.First <= e.At
	areNumbersValid := e.Number > j.number && max(e.Number, e.Run) <= maxNumber
	if !areTimesValid || !areNumbersValid {
		return errRecord
	}
	if n := len(j.entries); n > 0 && cmp.Or(cmp.Compare(e.Run, j.entries[n-1].Run), cmp.Compare(e.At, j.entries[n-1].At)) < 0 {
		return errRecord
	}
	e.truncate()
	j.number = e.Number
	j.stored = e.Number
	j.lastRun = max(j.lastRun, e.Run)
	if e.ID != e.Number {
		j.entries = slices.DeleteFunc(j.entries, func(before *entry) bool { return before.ID == e.ID })
	}
	j.insert(e)
	return nil
}

// dropOrphans drops the runs of a different host, from which the state directory was copied. It also
// drops entries and day records whose run is missing, and earlier runs that have neither. mu is held.
func (j *Journal) dropOrphans() {
	var last uint64
	j.runs = slices.DeleteFunc(j.runs, func(r *run) bool { return r.Node != j.host.ID })
	if len(j.runs) > 0 {
		last = j.runs.current().Number
	}
	needed := map[uint64]bool{last: true}
	isOrphan := func(number uint64, at time.Duration) bool {
		i, found := j.runs.search(number)
		if found {
			needed[number] = true
			j.runs[i].Last = max(j.runs[i].Last, at)
		}
		return !found
	}
	j.entries = slices.DeleteFunc(j.entries, func(e *entry) bool { return isOrphan(e.Run, e.At) })
	j.days.all = slices.DeleteFunc(j.days.all, func(d *day) bool { return isOrphan(d.Run, 0) })
	j.runs = slices.DeleteFunc(j.runs, func(r *run) bool { return !needed[r.Number] })
}

// NewRecords returns the records that have changed since the last call of NewRecords or AllRecords.
func (j *Journal) NewRecords(now time.Time) [][]byte {
	j.mu.Lock()
	defer j.mu.Unlock()
	return j.records(j.runs[len(j.runs)-1:], now)
}

// AllRecords returns the records for the whole journal.
func (j *Journal) AllRecords(now time.Time) [][]byte {
	j.mu.Lock()
	defer j.mu.Unlock()
	starts := j.runs.startTimes()
	j.days.all = slices.DeleteFunc(j.days.all, func(d *day) bool {
		return d.Run != j.runs.current().Number && now.Sub(j.began)-starts[d.Run].latest > time.Duration(d.end()+dayCells)*dayStep
	})
	j.dropOrphans()
	j.stored = 0
	for _, d := range j.days.all {
		d.firstUnstored = d.First
	}
	return j.records(j.runs, now)
}

// records encodes the given runs, and all entries and cells that are not stored yet. The runs come
// first, so an interrupted write never leaves an entry without its run. mu is held.
func (j *Journal) records(of runs, now time.Time) (all [][]byte) {
	add := func(r record) {
		data, _ := cbor.Marshal(r) // cannot fail for these types
		all = append(all, data)
	}

	present := j.runs.current()
	present.Last = max(present.Last, now.Sub(j.began))
	for _, r := range of {
		add(record{Run: r})
	}

	for _, e := range j.entries {
		if e.Number > j.stored {
			add(record{Entry: e})
		}
	}
	j.stored = j.number

	for _, d := range j.days.all {
		if part := d.flushUnstored(); part != nil {
			add(record{Day: part})
		}
	}
	return all
}
