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

// meteredAnswers has the last answers of the members that it costs money to ask. Only the goroutine of
// followOffers uses it. The zero value has none.
type meteredAnswers struct {
	own  []string // this agent's entries and offers at the last round
	kept map[identity.NodeID]*keptAnswer
}

type keptAnswer struct {
	offersAnswer
	epoch          uint64
	failed         bool
	changed, asked time.Time // asked is zero: not yet
}

// follow prepares a round. It forgets the answers of members that are not alive or have restarted, and all
// answers if own has changed: two agents may have begun to offer a device at the same moment.
func (a *meteredAnswers) follow(members []mesh.Member, own []string) {
	if !slices.Equal(a.own, own) {
		a.own, a.kept = own, nil
	}
	isSelf := slices.ContainsFunc(members, func(m mesh.Member) bool { return m.Self && m.Metered })
	kept := map[identity.NodeID]*keptAnswer{}
	for _, m := range members {
		if m.State != mesh.Alive || !m.Metered && !isSelf {
			continue
		}
		if kept[m.ID] = a.kept[m.ID]; kept[m.ID] == nil || kept[m.ID].epoch != m.Epoch {
			kept[m.ID] = &keptAnswer{epoch: m.Epoch, changed: time.Now()}
		}
	}
	a.kept = kept
}

// answerOf returns a member's last answer with present ages, or calls ask if a new one is due. It may be
// called for different members at once.
func (a *meteredAnswers) answerOf(node identity.NodeID, ask func() (offersAnswer, error)) (offersAnswer, error) {
	k := a.kept[node]
	if k == nil {
		return ask()
	}
	most := maxOtherPause
	if len(k.Offers) > 0 || k.failed {
		most = maxOfferingPause
	}
	if age := time.Since(k.asked); age < min(k.asked.Sub(k.changed), most) {
		aged := slices.Clone(k.Offers)
		for i := range aged {
			aged[i].Age += client.Seconds(age)
		}
		return offersAnswer{aged}, nil
	}
	answer, err := ask()
	if err != nil {
		answer = offersAnswer{}
	}
	if k.asked = time.Now(); !maps.Equal(answer.macs(), k.macs()) {
		k.changed = k.asked
	}
	k.offersAnswer, k.failed = answer, err != nil
	return answer, err
}

func (a offersAnswer) macs() map[[6]byte]bool {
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
	for mac := range o.since {
		all = append(all, string(mac[:]))
	}
	slices.Sort(all)
	return all
}
