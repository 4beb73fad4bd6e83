package journal

import (
	"maps"
	"slices"
	"time"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/registry"
)

const (
	// hourStep is the time of one bar in the chart of the last hour. hourSteps is the number of
	// bars.
	hourStep  = 30 * time.Second
	hourSteps = 120
)

// hour has the number of bytes of a device in each of the last steps. The arrays are rings.
type hour struct {
	began time.Time // of the first step
	steps int       // number of steps since then, with the present one
	from  [hourSteps]uint32
	to    [hourSteps]uint32
	last  client.Traffic // as of the last look
}

// update adds the bytes since the last look to the present step. A device counts from 0 when it is published,
// and may carry bytes before the next look.
func (h *hour) update(now client.Traffic, at time.Time) {
	if h.steps == 0 {
		h.began = at
		h.steps = 1
	}
	if now.FromDevice < h.last.FromDevice || now.ToDevice < h.last.ToDevice {
		h.last = client.Traffic{} // it was published anew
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

// export returns the steps, the oldest first.
func (h *hour) export() client.Hour {
	out := client.Hour{Step: client.Seconds(hourStep), FromDevice: []uint32{}, ToDevice: []uint32{}}
	for step := max(0, h.steps-hourSteps); step < h.steps; step++ {
		out.FromDevice = append(out.FromDevice, h.from[step%hourSteps])
		out.ToDevice = append(out.ToDevice, h.to[step%hourSteps])
	}
	return out
}

// recordTraffic takes the byte counts of this node's devices.
// An hour stays while the registry has its device, since the registry shows a rename later than the counts do.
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

// Hour returns the bytes of a device of this node in the last hour.
func (j *Journal) Hour(device string) client.Hour {
	j.mu.Lock()
	defer j.mu.Unlock()
	if h := j.hours[device]; h != nil {
		return h.export()
	}
	return (&hour{}).export()
}
