package events

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/serialspan/serialspan/bridge/capture"
	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/bridge/use"
	"github.com/serialspan/serialspan/mesh/problem"
	"github.com/serialspan/serialspan/registry/naming"
)

const (
	// A series of gaps is a problem if it has lasted for seriesTime, with gaps in at least seriesSeconds separate
	// seconds. It ends after seriesTime without a gap.
	seriesTime    = 20 * time.Second
	seriesSeconds = 3
	// outageMargin is how long before and after an outage a gap still belongs to it.
	outageMargin = 2 * time.Second

	// maxGapTimes is the number of times kept for a device. They cover more than seriesTime.
	maxGapTimes = 64
	// maxGapDevices limits the devices, because a local user can report any number of names.
	maxGapDevices = 256
)

// GapSeries finds the devices whose programs on this host keep losing data outside of outages. It is safe for
// concurrent use, and its zero value is ready.
type GapSeries struct {
	mu      sync.Mutex
	devices map[string]*deviceGaps
}

// deviceGaps holds the recent gaps of one device.
type deviceGaps struct {
	times     []time.Time // ascending, and at least a second apart
	outageEnd time.Time
}

// add records an incident of a program on this host.
func (s *GapSeries) add(i use.Incident) {
	if i.Way == capture.SessionKind { // a monitor has gaps if a person pauses its output, and no program is affected
		return
	}
	if isReconnectGap(i) {
		return
	}

	s.mu.Lock()
	defer s.mu.Unlock()
	switch client.EventKind(i.Kind) {
	case client.EventGap:
		s.ofLocked(i.Device).addGap()
	case client.EventOutage, client.EventHangup:
		s.ofLocked(i.Device).addOutage(i.Lasted)
	}
}

// isReconnectGap reports whether i is the gap with which each new connection to a gateway begins. It proves no loss,
// because many gateways close idle connections. The device's host reports a gateway that closes busy ones.
func isReconnectGap(i use.Incident) bool {
	isUnknownOutput := client.EventKind(i.Kind) == client.EventGap && i.Direction == "from_device" && i.Count == 0
	return i.HasGateway && isUnknownOutput
}

// ofLocked returns the gaps of a device. If there are too many devices, the result is not kept. mu is held.
func (s *GapSeries) ofLocked(device string) *deviceGaps {
	if d := s.devices[device]; d != nil {
		return d
	}
	if s.devices == nil {
		s.devices = map[string]*deviceGaps{}
	}

	maps.DeleteFunc(s.devices, func(_ string, d *deviceGaps) bool { return d.hasEnded() && !d.followsOutage() })
	d := &deviceGaps{}
	if len(s.devices) < maxGapDevices {
		s.devices[device] = d
	}
	return d
}

// Problems returns a problem for each device with a series of gaps. outages says how long the current
// outages have lasted, by device, and their gaps are forgotten. Incidents alone would not do: they come only when an
// outage ends, and a path that loses large datagrams shows as several short ones.
func (s *GapSeries) Problems(outages map[string]time.Duration) (all []problem.Problem) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for name, d := range s.devices {
		if lasted, isInOutage := outages[name]; isInOutage {
			d.addOutage(lasted)
		}

		if d.isProblem() {
			all = append(all, problem.Problem{
				Code: problem.DeviceLosingData, Object: "device " + naming.Printable(name), Device: name,
				Cause: fmt.Sprintf("its programs have kept losing data for more than %.0f s", seriesTime.Seconds()),
				Next:  "to see why, run `serialspan events " + naming.ShellWord(name) + "`; if the data is too old, send less or use a faster link",
			})
		}
	}
	slices.SortFunc(all, func(a, b problem.Problem) int { return cmp.Compare(a.Device, b.Device) })
	return all
}

func (d *deviceGaps) addGap() {
	switch {
	case d.followsOutage():
	case d.hasEnded():
		d.times = []time.Time{time.Now()}
	case d.sinceLast() >= time.Second:
		d.times = append(d.times[max(0, len(d.times)+1-maxGapTimes):], time.Now())
	}
}

// addOutage forgets the gaps of an outage that has lasted until now.
func (d *deviceGaps) addOutage(lasted time.Duration) {
	d.outageEnd = time.Now()
	d.times = slices.DeleteFunc(d.times, func(at time.Time) bool { return time.Since(at)-outageMargin <= lasted })
}

func (d *deviceGaps) sinceLast() time.Duration { return time.Since(d.times[len(d.times)-1]) }
func (d *deviceGaps) hasEnded() bool           { return len(d.times) == 0 || d.sinceLast() > seriesTime }
func (d *deviceGaps) followsOutage() bool      { return time.Since(d.outageEnd) <= outageMargin }

func (d *deviceGaps) isProblem() bool {
	return !d.hasEnded() && len(d.times) >= seriesSeconds && d.times[len(d.times)-1].Sub(d.times[0]) >= seriesTime
}
