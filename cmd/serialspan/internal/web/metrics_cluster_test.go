package web_test

import (
	"fmt"
	"regexp"
	"strings"
	"testing"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/control/controltest"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/web"
	"github.com/serialspan/serialspan/registry"
)

// clusterAgent is an agent with a given list of members.
type clusterAgent struct {
	controltest.Agent
	nodes []client.Node
}

func (a *clusterAgent) Nodes() []client.Node { return a.nodes }

// All members and all devices have the same names, so only the NodeID separates their series.
func TestClusterMetrics(t *testing.T) {
	alive, free := client.Node{State: client.NodeAlive}, registry.Device{State: registry.StateAvailable}
	const healthy, down = "silent=0 up=1 used=0 online=1", "silent=0 up=0 used=0 online=1"
	rows := []struct {
		name   string
		node   client.Node
		device registry.Device
		want   string
	}{
		{"this host", client.Node{State: client.NodeAlive, Self: true}, free, healthy},
		{"distant", client.Node{State: client.NodeAlive, Distant: true}, free, healthy},
		{"silent device", alive, registry.Device{State: registry.StateInUse, Silent: "for 1m"}, "silent=1 up=1 used=1 online=1"},
		{"silent, then unplugged", alive, registry.Device{State: registry.StateAway, Silent: "for 1m"}, down},
		{"fault", alive, registry.Device{State: registry.StateFault}, down},
		{"not responding", client.Node{State: client.NodeSilent}, free, "online=0"},
		{"dead", client.Node{State: client.NodeDead}, free, "online=0"},
		{"shut down", client.Node{State: client.NodeLeft}, free, "online=0"},
		{"off before the start", client.Node{State: client.NodeKnown}, free, "online=0"},
		{"no path", client.Node{State: client.NodeDead, HeardBy: "cloud"}, free, "online=1"},
		{"hub is down", client.Node{State: client.NodeKnown, Distant: true, Uncertain: true}, free, ""},
		{"ephemeral", client.Node{State: client.NodeAlive, Ephemeral: true}, free, ""},
		{"removed", client.Node{State: client.NodeRemoved}, free, ""},
	}

	agent := &clusterAgent{}
	for i, row := range rows {
		row.node.Name, row.node.ID, row.device.Name = "site", controltest.ID(byte(i+1)), "meter"
		agent.nodes = append(agent.nodes, row.node)
		agent.AddDevice(client.Device{Device: row.device, NodeID: row.node.ID})
	}

	_, body := ask(t, serve(t, web.Config{Agent: agent}), "/metrics")
	for i, row := range rows {
		series := fmt.Sprintf(`serialspan_cluster_\w+_(\w+)\{(?:device="meter",)?member="site",node_id="%s"\} (\d)`, agent.nodes[i].ID)
		var have []string
		for _, m := range regexp.MustCompile(series).FindAllStringSubmatch(body, -1) {
			have = append(have, m[1]+"="+m[2])
		}
		if strings.Join(have, " ") != row.want {
			t.Errorf("%s: the metrics are %q, want %q", row.name, have, row.want)
		}
	}
}
