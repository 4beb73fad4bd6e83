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

// Protocol asks another agent which devices it offers to Home Assistant. If two agents offered the same
// device, Home Assistant would constantly switch between them. The other agent sends an offersResponse
// in JSON and closes the stream.
const Protocol = "esphome/1"

type offersResponse struct {
	Offers []offerRecord `json:"offers"`
}

type offerRecord struct {
	offerIdentity
	Age client.Seconds `json:"age_s"` // how long the device has been offered
}

// otherOffer is a device that another agent offers.
type otherOffer struct {
	node identity.NodeID
	age  time.Duration // how long that agent had been offering the device when it was queried
	// identity has only the MAC if that agent got it from the state of 0.1.0.
	identity offerIdentity
}

const (
	// queryInterval is how often the other agents are queried. They are also queried when the
	// membership changes.
	queryInterval = 10 * time.Second
	// An agent must respond within queryTimeout, plus queryRoundTrips round trips for the handshakes.
	queryTimeout, queryRoundTrips = time.Second, 4
	// aloneAfter is how long after startup the agent waits for other members to appear, before it
	// concludes that it is alone.
	aloneAfter = 3 * time.Second
	// membersPause is the delay between a membership change and the next query, since many members may
	// change together.
	membersPause = time.Second
	// maxResponseSize is the largest size of a response, in bytes.
	maxResponseSize = 64 << 10
	// maxIdentities is how many complete identities a response contains at most. Each has less than
	// 1000 bytes. Further offers have only their MAC.
	maxIdentities = 48
	// ageTolerance is the largest difference at which two ages count as equal. A smaller difference may
	// be caused by the latency between the two agents.
	ageTolerance = 3 * time.Second
)

// yields reports whether this agent leaves a device to another agent that also offers it. The agent
// that has offered the device longer keeps it. If both started at about the same time, the agent with
// the smaller NodeID keeps it.
func yields(mine, theirs time.Duration, self, other identity.NodeID) bool {
	if difference := theirs - mine; difference.Abs() > ageTolerance {
		return difference > 0
	}
	return other.Compare(self) < 0
}

// pollOffers regularly asks the other agents what they offer, until ctx is done. It asks only while
// this agent has devices to offer.
func (o *Set) pollOffers(ctx context.Context) {
	members, stop := o.config.Mesh.Watch()
	defer stop()

	for {
		pause := queryInterval
		switch {
		case len(o.Entries()) == 0:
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
			select { // more changes may follow immediately
			case <-ctx.Done():
				return
			case <-time.After(membersPause):
			}
		}
	}
}

// queryOffers queries the members in Members.NearPeers, and returns their offers by MAC. If several of
// them offer the same device, it returns the offer to which the others yield.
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

// serveOffers responds to the queries of other agents.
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
