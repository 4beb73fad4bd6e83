package esphome

import (
	"maps"
	"slices"
	"time"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/mesh"
	"github.com/serialspan/serialspan/mesh/identity"
)

// The pause before a metered member is queried again equals the time for which its offers had been
// unchanged. These constants cap that pause.
const (
	// maxOfferingPause applies to a member that offers devices. If such a member keeps running and only
	// removes a device from its configuration, this agent may take the device over this much later.
	maxOfferingPause = 30 * time.Minute
	// maxOtherPause applies to all other members. It can be long, because a member queries this agent
	// before it starts to offer a device, and yields if this agent already offers it.
	maxOtherPause = 6 * time.Hour
)

// meteredCache holds the last responses of the members that are reached over a metered link. Only the
// goroutine of pollOffers uses it. The zero value is empty.
type meteredCache struct {
	own       []string // this agent's entries and offers at the last round
	responses map[identity.NodeID]*cachedResponse
}

type cachedResponse struct {
	offersResponse
	epoch          uint64
	failed         bool
	changed, asked time.Time // when the offers last changed, and when the member was last queried (zero if never)
}

// startRound prepares a round of queries. It discards the responses of members that are not alive or
// have restarted. It discards all responses if own has changed, because two agents may have started to
// offer a device at the same moment.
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

// responseOf returns a member's cached response with updated ages, or calls ask if a new query is due.
// It may be called concurrently for different members.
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

// ownOffers returns the entries and the MACs that this agent offers, in a fixed order.
func (o *Set) ownOffers() []string {
	all := o.Entries()
	o.mu.Lock()
	defer o.mu.Unlock()
	for mac := range o.offeredSince {
		all = append(all, string(mac[:]))
	}
	slices.Sort(all)
	return all
}
