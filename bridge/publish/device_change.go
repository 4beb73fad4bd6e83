package publish

import (
	"context"
	"slices"

	"github.com/serialspan/serialspan/bridge/publish/internal/device"
)

// deviceChange is the part of a reconcile that runs without Publisher.mu, because it opens, closes, renames and
// deletes history files.
type deviceChange struct {
	config     device.Config
	wanted     map[string]device.Spec // the devices that should run, by name
	histories  map[string]string      // for HistoryFiles.Retain
	isEventful bool                   // see device.Device.Update
}

// apply withdraws, updates and adds devices. It returns a context for each added device, by name. The
// caller must run each of these devices with its context.
func (c deviceChange) apply(ctx context.Context, devices map[string]*device.Device) (added map[string]context.Context, hasWithdrawn bool) {
	var withdrawn []*device.Device
	for name, d := range devices {
		if w, ok := c.wanted[name]; !ok || !d.HasStick(w.Stick) {
			c.config.Logger.Info("device withdrawn", "device", name)
			d.Withdraw()
			withdrawn = append(withdrawn, d)
			delete(devices, name)
		}
	}

	if c.config.Histories != nil {
		c.config.Histories.Retain(c.histories)
	}

	added = map[string]context.Context{}
	for name, w := range c.wanted {
		if d, ok := devices[name]; ok {
			d.Update(w, c.isEventful)
			continue
		}

		c.config.Logger.Info("device published", "device", name, "path", w.Candidate.Path)
		deviceCtx, cancel := context.WithCancelCause(ctx)
		if at := slices.IndexFunc(withdrawn, func(old *device.Device) bool { return old.HasStick(w.Stick) }); at >= 0 {
			devices[name] = withdrawn[at].Renamed(w, cancel)
		} else {
			devices[name] = device.New(c.config, w, cancel)
		}
		added[name] = deviceCtx
	}
	return added, len(withdrawn) > 0
}
