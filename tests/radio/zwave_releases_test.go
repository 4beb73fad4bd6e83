package radio

import (
	"maps"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/tests/internal/lab"
	"github.com/serialspan/serialspan/tests/internal/nodejs"
	"github.com/serialspan/serialspan/tests/internal/observe"
	"github.com/serialspan/serialspan/tests/internal/releases"
	"github.com/serialspan/serialspan/tests/internal/zwavetest"
)

// TestZWaveUpgradeAndDowngrade upgrades two hosts from the newest release, one after the other, and then downgrades
// them. Meanwhile Z-Wave JS sends commands through a PTY, with and without the assist. After each step its commands
// must succeed again on the same PTY, and no frame may be damaged. Only a restart of the sticks' host may lose data.
func TestZWaveUpgradeAndDowngrade(t *testing.T) {
	lab.NeedRoot(t)
	lab.NeedTools(t, "node", "npm")
	modules := nodejs.Modules(t)
	release, current := lab.ProgramOf(t, releases.Newest().Revision), lab.Program(t)
	network, secret := lab.NewNetwork(t, "edge", "consumer"), lab.NewSecretBy(t, release)

	ways := []*zwaveWay{{kind: client.KindPTY, device: "plain"}, {kind: client.KindPTY, device: "assisted", assist: true}}
	var rules []lab.Settings
	for i, way := range ways {
		way.stick = zwavetest.StartStick(t, network.Host("edge"), modules, 5555+i)
		rules = append(rules, lab.Settings{"match": lab.Settings{"path": way.stick.Path}, "name": way.device, "profile": "zwave-500"})
	}
	edge := lab.NewManager(t).StartAgentBy(t, release, network.Host("edge"), "edge", secret, lab.Settings{"devices": lab.Settings{"rules": rules}})
	join := lab.Settings{"join": []string{edge.Host().Addr.String()}}
	consumer := lab.NewManager(t).StartAgentBy(t, release, network.Host("consumer"), "consumer", secret, lab.Settings{"cluster": join})

	terminals := map[*zwaveWay]string{}
	for _, way := range ways {
		way.agent, way.path = consumer, filepath.Join(consumer.Dir, way.device)
		attach := []string{"attach", way.device, "--pty", way.path}
		if way.assist {
			attach = append(attach, "--assist", "zwave")
		}
		consumer.WaitDevice(way.device)
		consumer.MustRun(attach...)

		terminal, err := os.Readlink(way.path)
		if err != nil {
			t.Fatal(err)
		}
		terminals[way] = terminal
	}
	driveZWaveWays(t, modules, ways, zwavetest.WritesAlways)

	// This order covers both combinations of an old and a new host.
	for _, step := range []struct {
		name    string
		agent   *lab.Agent
		program string
	}{
		{"upgrade of the program's host", consumer, current},
		{"upgrade of the sticks' host", edge, current},
		{"downgrade of the program's host", consumer, release},
		{"downgrade of the sticks' host", edge, release},
	} {
		gapsBefore := gapsByDevice(t, consumer)
		step.agent.Program = step.program
		step.agent.Restart()

		for _, way := range ways {
			way.driver.Await(t, 5)
			observe.WantLink(t, way.path, terminals[way])
			t.Logf("%s, %v: %d commands have failed so far", step.name, way, strings.Count(way.driver.Output.String(), "failed "))
		}
		gaps := gapsByDevice(t, consumer)
		if step.agent == consumer && !maps.Equal(gaps, gapsBefore) {
			t.Errorf("%s: the gaps are %v, want %v as before", step.name, gaps, gapsBefore)
		}
	}

	for _, way := range ways {
		way.driver.Stop(t)
	}
}

// gapsByDevice returns how often each attachment has lost data. The counts survive a restart.
func gapsByDevice(t *testing.T, agent *lab.Agent) map[string]int {
	t.Helper()
	attachments, err := agent.Client().Attachments(t.Context())
	if err != nil {
		t.Fatalf("list the attachments: %v", err)
	}

	gaps := map[string]int{}
	for _, a := range attachments {
		gaps[a.Device] = a.Gaps
	}
	return gaps
}
