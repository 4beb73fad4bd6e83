package gossip

import (
	"testing"
	"time"

	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/mesh/internal/reconnect"
	"github.com/serialspan/serialspan/mesh/internal/topology"
)

// A hub with many members floods an urgent broadcast, two versions of an ordinary one, and a rumour. Only the urgent
// one may bypass the outbox. What a member gets from the outbox depends on its stage.
func TestWhatWaitsInTheOutbox(t *testing.T) {
	hubs := &probingHubs{view: topology.View{IsHub: true, Members: map[identity.NodeID]topology.Member{}}}
	config := required(identity.NodeID{255})
	config.Hubs = hubs
	config.IsUrgent = func(message []byte) bool { return string(message) == "removal" }
	g, err := New(config)
	if err != nil {
		t.Fatal(err)
	}
	for i := range byte(topology.CrowdSize) {
		hubs.view.Members[identity.NodeID{1, i}] = topology.Member{HasPath: true}
		announce(g, identity.NodeID{1, i}, "record")
	}

	g.queueFlood("", suspectMessage(identity.NodeID{1}, 1, config.Self))
	for _, row := range []struct {
		name, body     string
		wantRecipients int
	}{{"device", "free", 0}, {"device", "in use", 0}, {"trust", "removal", topology.CrowdSize}} {
		if err := g.Broadcast(row.name, []byte(row.body)); err != nil {
			t.Fatal(err)
		}
		if got := len(g.drainFloodQueue(time.Now())); got != row.wantRecipients {
			t.Errorf("%q goes immediately to %d members, want %d", row.body, got, row.wantRecipients)
		}
	}

	for stage, want := range map[reconnect.Stage]int{reconnect.Absent: 0, reconnect.Connected: 1, reconnect.Current: 2} {
		if got := len(g.outbox.drain(identity.NodeID{1, byte(stage)}, stage)); got != want {
			t.Errorf("a member at stage %d gets %d messages, want %d", stage, got, want)
		}
	}
}
