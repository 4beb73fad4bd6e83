package journal

import (
	"maps"
	"slices"
	"time"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/registry"
)

const (
	// hourStep is the period that one bar covers in the chart of the last hour. hourSteps is the number
	// of bars.
	hourStep  = 30 * time.Second
	hourSteps = 120
)

// hour counts a device's bytes in each step of the last hour. The arrays are ring buffers.
type hour struct {
	began time.Time // the start of the first step
	steps int       // number of steps since then, including the current one
	from  [hourSteps]uint32
	to    [hourSteps]uint32
	last  client.Traffic // the device's counters at the previous update
}

// update adds the bytes since the previous update to the current step. A device's counters start at 0
// when it is published, so bytes that it carries before the next update are included.
func (h *hour) update(now client.Traffic, at time.Time) {
	if h.steps == 0 {
		h.began = at
		h.steps = 1
	}
	if now.FromDevice < h.last.FromDevice || now.ToDevice < h.last.ToDevice {
		h.last = client.Traffic{} // the device was published again, which has reset its counters
	}
	for step := int(at.Sub(h.began) / hourStep); h.steps <= step; h.steps++ {
		if step-h.steps < hourSteps {
			h.from[h.steps%hourSteps] = 0
			h.to[h.steps%hourSteps] = 0
		}
	}
	i := (h.steps - 1) % hourSteps
	h.from[i] += uint32(now.FromDevice - h.last.FromDevice)
	h.to[i] += uint32(now.ToDevice - h.last.ToDevice)
	h.last = now
}

// export returns the steps, oldest first.
func (h *hour) export() client.Hour {
	out := client.Hour{Step: client.Seconds(hourStep), FromDevice: []uint32{}, ToDevice: []uint32{}}
	for step := max(0, h.steps-hourSteps); step < h.steps; step++ {
		out.FromDevice = append(out.FromDevice, h.from[step%hourSteps])
		out.ToDevice = append(out.ToDevice, h.to[step%hourSteps])
	}
	return out
}

// recordTraffic records the byte counts of this host's devices. A device's history is kept while the
// registry lists the device, because a rename shows up in the registry later than in the counts.
func (j *Journal) recordTraffic(now View, at time.Time) {
	maps.DeleteFunc(j.hours, func(name string, _ *hour) bool {
		isListed := func(d registry.Status) bool { return d.Owner == j.host.ID && d.Device.Name == name }
		_, present := now.Traffic[name]
		return !present && !slices.ContainsFunc(now.Devices, isListed)
	})
	for name, traffic := range now.Traffic {
		if j.hours[name] == nil {
			j.hours[name] = &hour{}
		}
		j.hours[name].update(traffic, at)
	}
}

// Hour returns the byte counts of one of this host's devices over the last hour.
func (j *Journal) Hour(device string) client.Hour {
	j.mu.Lock()
	defer j.mu.Unlock()
	if h := j.hours[device]; h != nil {
		return h.export()
	}
	return (&hour{}).export()
}
