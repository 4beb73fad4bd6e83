package journal

import (
	"hash/fnv"
	"slices"
	"strings"
	"time"
	"unicode"
)

const (
	// An event is a flood if the journal holds more than floodSize similar events. When the journal is
	// full, it keeps the last floodSize events of a flood, and one of the earlier events per floodStep.
	floodSize, floodStep = 20, time.Hour
	// maxReported is how many different events an untrusted user may add within repeatWindow. It limits
	// how much that user can add to each disk write.
	maxReported = 30
)

// fingerprintOf returns a hash that is equal for events whose texts differ only in numbers, such as a
// client's port.
func fingerprintOf(e *entry) uint64 {
	hash := fnv.New64a()
	hash.Write([]byte(e.Device + " " + strings.Join(strings.FieldsFunc(e.Text, unicode.IsDigit), "")))
	return hash.Sum64()
}

// insert appends an entry. If the journal is then over its limit, it evicts one entry of the largest
// group. mu is held.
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

// evictionIndex returns the index of the entry to evict from a group: an entry from the middle of a
// flood, or else the group's oldest entry. So a flood evicts neither its cause nor its own first event.
// mu is held.
func (j *Journal) evictionIndex(group string) int {
	later, before := map[uint64]int{}, map[uint64]*entry{} // both by fingerprint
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

// hasRoomFor reports whether an untrusted user's event may be added, because it is a repeat or the user
// is below maxReported. mu is held.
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
