package journal

import (
	"bytes"
	"slices"
	"strings"
	"time"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/registry"
)

const (
	// The last 24 hours of a device are divided into dayCells cells, each of which covers dayStep.
	dayStep  = 5 * time.Minute
	dayCells = 288
	// maxDays limits the day records of all runs together, and maxDevices those of the current run.
	// Devices of other hosts get a record only while fewer than half of maxDevices are in use.
	maxDays, maxDevices = 512, 128
)

// states lists the letters of client.Day from best to worst. A cell shows the worst state during its
// period.
const states = string(client.DayUnknown) + string(client.DayIdle) + string(client.DayInUse) + string(client.DayOutage) + string(client.DayAway)

func worse(a, b byte) byte {
	return states[max(0, strings.IndexByte(states, a), strings.IndexByte(states, b))]
}

// day holds the states of one device over the last 24 hours of one run. Cell 0 begins at the start of
// the run. A change to a day does not cause a write by itself; it is stored with the next event.
type day struct {
	Run    uint64 `cbor:"1,keyasint"`
	Device string `cbor:"2,keyasint"`
	Node   string `cbor:"3,keyasint"`
	First  int    `cbor:"4,keyasint"` // the cell number of Cells[0]
	Cells  []byte `cbor:"5,keyasint"`

	firstUnstored int // the first cell that has changed since the day was last stored
}

func (d *day) end() int { return d.First + len(d.Cells) }

// mark sets a cell to a state, unless it already has a worse one. It keeps only the last dayCells
// cells.
func (d *day) mark(cell int, state byte) {
	if len(d.Cells) == 0 || cell-d.end() >= dayCells {
		d.First = cell
		d.Cells = nil
		d.firstUnstored = cell
	}
	for d.end() <= cell {
		d.Cells = append(d.Cells, client.DayUnknown)
	}
	if over := len(d.Cells) - dayCells; over > 0 {
		d.First = d.First + over
		d.Cells = slices.Delete(d.Cells, 0, over)
	}
	if i := cell - d.First; i >= 0 && worse(d.Cells[i], state) != d.Cells[i] {
		d.Cells[i] = state
		d.firstUnstored = min(d.firstUnstored, cell)
	}
}

// flushUnstored returns the cells that are not stored yet, and marks them as stored. It returns nil if
// there are none.
func (d *day) flushUnstored() *day {
	from := max(d.firstUnstored, d.First)
	d.firstUnstored = d.end()
	if from >= d.end() {
		return nil
	}
	return &day{Run: d.Run, Device: d.Device, Node: d.Node, First: from, Cells: d.Cells[from-d.First:]}
}

// days holds the day records of all devices, those of the oldest run first.
type days struct {
	all     []*day
	current map[[2]string]*day // the records of the current run, by device and host
}

func (s *days) add(d *day) {
	s.all = append(s.all, d)
	s.all = slices.Delete(s.all, 0, max(0, len(s.all)-maxDays))
}

func (s *days) restore(part *day) error {
	isFirstValid := part.First >= 0 && part.First <= int(maxAge/dayStep)
	if !isFirstValid || len(part.Cells) > dayCells || max(len(part.Device), len(part.Node)) > maxName {
		return errRecord
	}
	d := &day{Run: part.Run, Device: part.Device, Node: part.Node}
	if i := slices.IndexFunc(s.all, func(o *day) bool { return o.Run == d.Run && o.Device == d.Device && o.Node == d.Node }); i >= 0 {
		d = s.all[i]
	} else {
		s.add(d)
	}
	for i, state := range part.Cells {
		d.mark(part.First+i, state)
	}
	d.firstUnstored = d.end()
	return nil
}

func (j *Journal) cellOf(at time.Time) int { return int(max(0, at.Sub(j.began)) / dayStep) }

// markStates records the state of each device in its current cell. mu is held.
func (j *Journal) markStates(now View, at time.Time) {
	if now.Starting {
		return // during startup, a device may seem to be away although it is not
	}

	cell, s := j.cellOf(at), &j.days
	if s.current == nil {
		s.current = map[[2]string]*day{}
	}
	for key, d := range s.current {
		if cell-d.end() >= dayCells {
			delete(s.current, key)
			s.all = slices.DeleteFunc(s.all, func(o *day) bool { return o == d })
		}
	}

	for _, d := range now.Devices {
		key := [2]string{d.Device.Name, nodeOf(d)}
		isOwn := d.Owner == j.host.ID
		hasRoom := len(s.current) < maxDevices/2 || (isOwn && len(s.current) < maxDevices)
		if s.current[key] == nil && hasRoom {
			s.current[key] = &day{Run: j.runs.current().Number, Device: clip(key[0], maxName), Node: clip(key[1], maxName)}
			s.add(s.current[key])
		}
		if s.current[key] != nil {
			s.current[key].mark(cell, stateOf(d, isOwn && now.Held[d.Device.Name]))
		}
	}
}

func stateOf(d registry.Status, isHeld bool) byte {
	switch state := d.Device.State; {
	case !d.OwnerAlive, state == registry.StateAway, state == registry.StateFault:
		return client.DayAway
	case d.Device.Silent != "", isHeld:
		return client.DayOutage
	case state == registry.StateInUse:
		return client.DayInUse
	}
	return client.DayIdle
}

// markOutage marks the cells that a program's outage has covered. The outage ends at the time at. mu is
// held.
func (j *Journal) markOutage(device, node string, lasted time.Duration, at time.Time) {
	if d := j.days.current[[2]string{device, node}]; d != nil {
		for cell := j.cellOf(at.Add(-min(lasted, dayCells*dayStep))); cell <= j.cellOf(at); cell++ {
			d.mark(cell, client.DayOutage)
		}
	}
}

// Day returns the states of a device in the last 24 hours, as this host has seen them.
func (j *Journal) Day(device, node string, now time.Time) client.Day {
	j.mu.Lock()
	defer j.mu.Unlock()

	cells, starts := bytes.Repeat([]byte{client.DayUnknown}, dayCells), j.runs.startTimes()
	begin := time.Duration(j.cellOf(now)+1-dayCells) * dayStep // the start time of cells[0]
	for _, d := range j.days.all {
		s := starts[d.Run]
		if d.Device != device || d.Node != node || s.earliest != s.latest {
			continue
		}

		r, _ := j.runs.search(d.Run)
		for i, state := range d.Cells {
			from := time.Duration(d.First+i) * dayStep
			middle := from + min(dayStep, max(0, j.runs[r].Last-from))/2 // the middle of the part of the cell during which the agent ran
			if at := s.latest + middle - begin; at >= 0 && at < dayCells*dayStep {
				cells[at/dayStep] = worse(cells[at/dayStep], state)
			}
		}
	}
	return client.Day{Step: client.Seconds(dayStep), States: string(cells)}
}

// MergeDays combines this host's and the owner's records of a device's last 24 hours. It uses the
// owner's states, and adds what only this host knows: the outages of its programs, and the periods in
// which the owner was unreachable. fromOwner may be nil.
func MergeDays(own client.Day, fromOwner *client.Day) client.Day {
	if fromOwner == nil || fromOwner.Step != own.Step || len(fromOwner.States) != len(own.States) {
		return own
	}
	cells := []byte(own.States)
	for i, state := range cells {
		theirs := worse(fromOwner.States[i], client.DayUnknown) // a letter from a later version counts as unknown
		switch {
		case theirs == client.DayUnknown:
		case state == client.DayOutage, state == client.DayAway:
			cells[i] = worse(state, theirs)
		default:
			cells[i] = theirs
		}
	}
	return client.Day{Step: own.Step, States: string(cells)}
}
