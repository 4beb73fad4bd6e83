package journal

import (
	"hash/fnv"
	"slices"
	"strings"
	"time"
	"unicode"
)

const (
	// A flood is an event that has happened so often that the journal has more than floodSize of it.
	// A full journal keeps its last floodSize events, and of the earlier ones one in each floodStep.
	floodSize, floodStep = 20, time.Hour
	// maxReported is how many different events of an untrusted user may be younger than sameWithin. It
	// bounds what that user adds to a write.
	maxReported = 30
)

// fingerprintOf is the same for events that differ only in numbers, such as a client's port.
func fingerprintOf(e *entry) uint64 {
	hash := fnv.New64a()
	hash.Write([]byte(e.Device + " " + strings.Join(strings.FieldsFunc(e.Text, unicode.IsDigit), "")))
	return hash.Sum64()
}

// insert appends an entry. If there are too many then, the largest group loses one. mu is held.
func (j *Journal) insert(e *entry) {
	e.fingerprint = fingerprintOf(e)
	j.entries = append(j.entries, e)
	if len(j.entries) <= maxEvents {
		return
	}
	sizes, largest := map[string]int{}, j.entries[0].Group
	for _, e := range j.entries {
		sizes[e.Group]++
		if sizes[e.Group] > sizes[largest] {
			largest = e.Group
		}
	}
	i := j.evictionIndex(largest)
	j.entries = slices.Delete(j.entries, i, i+1)
}

// evictionIndex returns the index of an entry in the middle of a group's flood, or else of its oldest. So
// a flood pushes out neither its cause nor its own beginning. mu is held.
func (j *Journal) evictionIndex(group string) int {
	later, before := map[uint64]int{}, map[uint64]*entry{} // by likeness
	for _, e := range j.entries {
		if e.Group == group {
			later[e.fingerprint]++
		}
	}
	for i, e := range j.entries {
		if e.Group != group {
			continue
		}
		later[e.fingerprint]--
		b := before[e.fingerprint]
		followsClosely := b != nil && b.Run == e.Run && e.At-b.At < floodStep
		if followsClosely && later[e.fingerprint] >= floodSize {
			return i
		}
		before[e.fingerprint] = e
	}
	return slices.IndexFunc(j.entries, func(e *entry) bool { return e.Group == group })
}

// hasRoomFor reports whether an untrusted user's event is a repeat, or within maxReported. mu is held.
func (j *Journal) hasRoomFor(e entry, at time.Time) bool {
	e.truncate()
	recent := 0
	for _, before := range slices.Backward(j.entries) {
		if before.Run != j.runs.current().Number || at.Sub(j.began)-before.At >= repeatWindow {
			break
		}
		if e.isRepeatOf(before) {
			return true
		}
		if before.Group == e.Group {
			recent++
		}
	}
	return recent < maxReported
}
