package esphome

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"sync"
	"time"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/mesh/identity"
)

// Protocol asks another agent which devices it offers to Home Assistant. If two agents
// offered the same device, Home Assistant would switch between them all the time. The other
// side answers with an offersAnswer in JSON and closes the stream.
const Protocol = "esphome/1"

type offersResponse struct {
	Offers []offerRecord `json:"offers"`
}

type offerRecord struct {
	offerIdentity
	Age client.Seconds `json:"age_s"` // for how long it has been offered
}

// otherOffer is a device that another agent offers.
type otherOffer struct {
	node identity.NodeID
	age  time.Duration // for how long it had offered the device when it was asked
	// identity has only the MAC if the agent has version 0.1.0.
	identity offerIdentity
}

const (
	// queryInterval is how often the other agents are asked. They are also asked after changes
	// of the members.
	queryInterval = 10 * time.Second
	// queryTimeout is how long an agent has to answer, and askRoundTrips what its handshakes add to that.
	queryTimeout, queryRoundTrips = time.Second, 4
	// aloneAfter: an agent that has met no member so long after its start doesn't wait any more.
	aloneAfter = 3 * time.Second
	// membersPause is the wait after a change of the members before they are asked, since many
	// may change at once.
	membersPause = time.Second
	// maxResponseSize bounds an answer, in bytes.
	maxResponseSize = 64 << 10
	// maxIdentities is how many whole identities, of less than 1000 bytes each, an answer has.
	maxIdentities = 48
	// ageTolerance: smaller differences may come from the time of a message between two agents.
	ageTolerance = 3 * time.Second
)

// yields reports whether this agent leaves a device to another one that offers it too. The
// agent that has offered it longer keeps it. If both began at the same time, the smaller NodeID
// does.
func yields(mine, theirs time.Duration, self, other identity.NodeID) bool {
	if difference := theirs - mine; difference.Abs() > ageTolerance {
		return difference > 0
	}
	return other.Compare(self) < 0
}

// pollOffers asks the other agents regularly what they offer, while this one has something to
// offer, until ctx is done.
func (o *Set) pollOffers(ctx context.Context) {
	members, stop := o.config.Mesh.Watch()
	defer stop()
	for {
		pause := queryInterval
		switch {
		case len(o.config.Settings().ESPHome.Devices) == 0:
			pause = time.Hour
			o.metered = meteredCache{}
		case len(o.config.Members.NearPeers()) == 0 && time.Since(o.start) < aloneAfter:
			pause = aloneAfter - time.Since(o.start)
		default:
			others := o.queryOffers(ctx)
			o.mu.Lock()
			o.hasQueried = true
			o.others = others
			o.mu.Unlock()
			o.Update()
		}
		select {
		case <-ctx.Done():
			return
		case <-time.After(pause):
		case <-o.pollNow:
		case <-members:
			select { // others may follow at once
			case <-ctx.Done():
				return
			case <-time.After(membersPause):
			}
		}
	}
}

// queryOffers asks all living members that are not distant. If several offer a device, it returns the one to
// which the others yield.
func (o *Set) queryOffers(ctx context.Context) map[[6]byte]otherOffer {
	members, timeouts := o.config.Mesh.Members(), map[identity.NodeID]time.Duration{}
	for _, m := range members {
		timeouts[m.ID] = queryRoundTrips * m.LatestRoundTrip
	}
	var mu sync.Mutex
	var asking sync.WaitGroup
	all := map[[6]byte]otherOffer{}
	o.metered.startRound(members, o.ownOffers())
	for _, node := range o.config.Members.NearPeers() {
		asking.Go(func() {
			ctx, cancel := context.WithTimeout(ctx, queryTimeout+timeouts[node])
			defer cancel()
			response, err := o.metered.responseOf(node, func() (offersResponse, error) { return o.queryOffersOf(ctx, node) })
			if err != nil {
				o.config.Logger.Debug("host does not say what it offers to Home Assistant", "node", node.Short(), "err", err)
				return
			}
			mu.Lock()
			defer mu.Unlock()
			for _, one := range response.Offers {
				if other, is := all[one.MAC]; !is || yields(other.age, time.Duration(one.Age), other.node, node) {
					all[one.MAC] = otherOffer{node, time.Duration(one.Age), one.offerIdentity}
				}
			}
		})
	}
	asking.Wait()
	return all
}

func (o *Set) queryOffersOf(ctx context.Context, node identity.NodeID) (response offersResponse, err error) {
	conn, err := o.config.Mesh.Dial(ctx, node, Protocol)
	if err != nil {
		return response, err
	}
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { conn.SetDeadline(time.Unix(1, 0)) })()
	return response, json.NewDecoder(io.LimitReader(conn, maxResponseSize)).Decode(&response)
}

// serveOffers answers other agents.
func (o *Set) serveOffers(ctx context.Context) error {
	var running sync.WaitGroup
	defer running.Wait()
	for {
		conn, from, err := o.config.Mesh.Accept(ctx, Protocol)
		if err != nil {
			return err
		}
		running.Go(func() {
			if err := o.sendOffers(conn); err != nil {
				o.config.Logger.Debug("host was not told what is offered to Home Assistant", "node", from.Short(), "err", err)
			}
		})
	}
}

func (o *Set) sendOffers(conn net.Conn) error {
	defer conn.Close()
	var response offersResponse
	o.mu.Lock()
	for mac, since := range o.offeredSince {
		id := offerIdentity{MAC: mac}
		for _, kept := range o.identities.Get().Entries {
			if kept.MAC == mac && len(response.Offers) < maxIdentities {
				id = kept.offerIdentity
			}
		}
		response.Offers = append(response.Offers, offerRecord{id, client.Seconds(time.Since(since))})
	}
	o.mu.Unlock()
	if err := conn.SetDeadline(time.Now().Add(queryTimeout)); err != nil {
		return err
	}
	if err := json.NewEncoder(conn).Encode(response); err != nil {
		return fmt.Errorf("send the list of offers: %w", err)
	}
	return nil
}
