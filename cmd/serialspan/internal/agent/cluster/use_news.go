package cluster

import (
	"slices"
	"sync"
	"time"

	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/registry"
)

const (
	// useNewsAfter is how long the news that a device is in use waits.
	useNewsAfter = 2 * time.Second
	// A round trip below nearTrip is that of a LAN, where news holds up nothing.
	nearTrip = 10 * time.Millisecond
)

// useNews publishes this node's devices, but holds back the news that a distant member has opened one. Gossip
// repeats its news, and on a thin line the device's first answer would queue behind the repeats. A session that ends
// within useNewsAfter is never published. All other news leaves at once, also that a device is free again.
//
// It is safe for concurrent use. Its only goroutines are those of timers.
type useNews struct {
	publish   func([]registry.Device)             // is called with mu held
	roundTrip func(identity.NodeID) time.Duration // to a member; 0 for this node

	mu        sync.Mutex
	latest    []registry.Device
	published map[string]publishedDevice // by name
	isClosed  bool
}

// publishedDevice is a device as the members know it.
type publishedDevice struct {
	registry.Device
	until time.Time // when its news leaves; zero: none waits
}

// set takes the present devices of this node.
func (u *useNews) set(devices []registry.Device) {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.latest = slices.Clone(devices)
	u.update()
}

// update publishes what is due; mu is held.
func (u *useNews) update() {
	now := time.Now()
	devices, published := slices.Clone(u.latest), make(map[string]publishedDevice, len(u.latest))
	for i, d := range devices {
		before, isKnown := u.published[d.Name]
		isOpened := isKnown && before.State == registry.StateAvailable && !d.User.IsZero() && before.Hardware == d.Hardware
		if isOpened && before.until.IsZero() && u.roundTrip(d.User) >= nearTrip {
			before.until = now.Add(useNewsAfter)
			time.AfterFunc(useNewsAfter, u.release)
		}
		if isOpened && now.Before(before.until) {
			devices[i], published[d.Name] = before.Device, before
		} else {
			published[d.Name] = publishedDevice{Device: d}
		}
	}
	u.published = published
	u.publish(devices)
}

func (u *useNews) release() {
	u.mu.Lock()
	defer u.mu.Unlock()
	if !u.isClosed {
		u.update()
	}
}

// close drops the news that waits.
func (u *useNews) close() {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.isClosed = true
}
