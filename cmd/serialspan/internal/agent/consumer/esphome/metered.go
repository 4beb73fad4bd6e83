package esphome

import (
	"maps"
	"slices"
	"time"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/mesh"
	"github.com/serialspan/serialspan/mesh/identity"
)

// A metered member is asked again after as long as nothing has changed, up to these pauses.
const (
	// maxOfferingPause applies to a member that offers devices. This agent takes one over so late if the
	// member keeps running and only drops it from its configuration.
	maxOfferingPause = 30 * time.Minute
	// maxOtherPause applies to the others. One that begins to offer a device asks first, and yields.
	maxOtherPause = 6 * time.Hour
)

// meteredCache has the last answers of the members that it costs money to ask. Only the goroutine of
// followOffers uses it. The zero value has none.
type meteredCache struct {
	own       []string // this agent's entries and offers at the last round
	responses map[identity.NodeID]*cachedResponse
}

type cachedResponse struct {
	offersResponse
	epoch          uint64
	failed         bool
	changed, asked time.Time // asked is zero: not yet
}

// startRound prepares a round. It forgets the answers of members that are not alive or have restarted, and all
// answers if own has changed: two agents may have begun to offer a device at the same moment.
func (a *meteredCache) startRound(members []mesh.Member, own []string) {
	if !slices.Equal(a.own, own) {
		a.own = own
		a.responses = nil
	}
	isSelfMetered := slices.ContainsFunc(members, func(m mesh.Member) bool { return m.Self && m.Metered })
	kept := map[identity.NodeID]*cachedResponse{}
	for _, m := range members {
		if m.State != mesh.Alive || (!m.Metered && !isSelfMetered) {
			continue
		}
		kept[m.ID] = a.responses[m.ID]
		if kept[m.ID] == nil || kept[m.ID].epoch != m.Epoch {
			kept[m.ID] = &cachedResponse{epoch: m.Epoch, changed: time.Now()}
		}
	}
	a.responses = kept
}

// responseOf returns a member's last answer with present ages, or calls ask if a new one is due. It may be
// called for different members at once.
func (a *meteredCache) responseOf(node identity.NodeID, ask func() (offersResponse, error)) (offersResponse, error) {
	k := a.responses[node]
	if k == nil {
		return ask()
	}
	maxPause := maxOtherPause
	if len(k.Offers) > 0 || k.failed {
		maxPause = maxOfferingPause
	}
	if age := time.Since(k.asked); age < min(k.asked.Sub(k.changed), maxPause) {
		aged := slices.Clone(k.Offers)
		for i := range aged {
			aged[i].Age += client.Seconds(age)
		}
		return offersResponse{aged}, nil
	}
	response, err := ask()
	if err != nil {
		response = offersResponse{}
	}
	k.asked = time.Now()
	if !maps.Equal(response.macs(), k.macs()) {
		k.changed = k.asked
	}
	k.offersResponse = response
	k.failed = err != nil
	return response, err
}

func (a offersResponse) macs() map[[6]byte]bool {
	all := map[[6]byte]bool{}
	for _, one := range a.Offers {
		all[one.MAC] = true
	}
	return all
}

// ownOffers returns the entries of esphome.devices and the MACs that this agent offers, in a fixed order.
func (o *Set) ownOffers() []string {
	all := slices.Clone(o.config.Settings().ESPHome.Devices)
	o.mu.Lock()
	defer o.mu.Unlock()
	for mac := range o.offeredSince {
		all = append(all, string(mac[:]))
	}
	slices.Sort(all)
	return all
}
