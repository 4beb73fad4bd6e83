package radio

import (
	"fmt"
	"path/filepath"
	"testing"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/tests/internal/clusters"
	"github.com/serialspan/serialspan/tests/internal/lab"
	"github.com/serialspan/serialspan/tests/internal/observe"
	"github.com/serialspan/serialspan/tests/internal/zwavetest"
)

// zwaveWay is one route from a Z-Wave program to a dedicated stick.
type zwaveWay struct {
	kind   client.Kind
	assist bool
	hold   string // hold time in the stick's rule; empty means the default
	hangup string // the attachment's hangup; empty means the default

	device string
	stick  *zwavetest.Stick
	owner  *lab.Agent
	agent  *lab.Agent // the agent on the program's host
	path   string     // what the program opens
	driver *zwavetest.Driver
}

func (w *zwaveWay) String() string {
	name := map[client.Kind]string{client.KindPTY: "PTY", client.KindTCP: "TCP", client.KindESPHome: "esphome://"}[w.kind]
	if w.assist {
		name += " with assist"
	}
	return name
}

// zwaveWays returns one route each for ESPHome, PTY and TCP.
func zwaveWays(assist bool) []*zwaveWay {
	return []*zwaveWay{
		{kind: client.KindESPHome, assist: assist}, {kind: client.KindPTY, assist: assist}, {kind: client.KindTCP, assist: assist},
	}
}

// openZWaveWays starts the agents, and one stick per route on the host "edge". Routes with and without the assist
// use different consumers, because the assist applies to all of an agent's ESPHome devices.
func openZWaveWays(t *testing.T, modules string, ways []*zwaveWay) *lab.Network {
	t.Helper()
	return openZWaveWaysBy(t, lab.Program(t), modules, ways)
}

// openZWaveWaysBy is openZWaveWays with another binary.
func openZWaveWaysBy(t *testing.T, program, modules string, ways []*zwaveWay) *lab.Network {
	t.Helper()
	network, secret := lab.NewNetwork(t, "edge", "assisted", "plain"), lab.NewSecretBy(t, program)
	var rules []lab.Settings
	offered := map[bool][]string{}
	for i, way := range ways {
		way.device = fmt.Sprint("stick-", i)
		way.stick = zwavetest.StartStick(t, network.Host("edge"), modules, 5555+i)
		rules = append(rules, lab.Settings{"match": lab.Settings{"path": way.stick.Path}, "name": way.device, "line": "115200n81", "profile": "zwave-500"})
		if way.hold != "" {
			rules[i]["hold"] = way.hold
		}
		if way.kind == client.KindESPHome {
			offered[way.assist] = append(offered[way.assist], way.device)
		}
	}

	join := lab.Settings{"join": []string{network.Host("edge").Addr.String()}}
	owner := lab.StartAgentBy(t, program, network.Host("edge"), "edge", secret, lab.Settings{"devices": lab.Settings{"publish": "listed", "rules": rules}})

	agents := map[bool]*lab.Agent{}
	for i, way := range ways {
		if agents[way.assist] == nil {
			name, offers := "plain", lab.Settings{"devices": offered[way.assist], "mdns": false}
			if way.assist {
				name, offers["assist"] = "assisted", "zwave"
			}
			agents[way.assist] = lab.StartAgentBy(t, program, network.Host(name), name, secret, clusters.WithOffers(join, offers))
		}

		way.owner = owner
		way.agent = agents[way.assist]
		way.agent.WaitDevice(way.device)
		if way.kind == client.KindESPHome {
			way.path = observe.WaitOffered(t, way.agent).URL
			continue
		}

		where := filepath.Join(way.agent.Dir, way.device)
		way.path = where
		if way.kind == client.KindTCP {
			where = fmt.Sprint("127.0.0.1:", 6639+i)
			way.path = "tcp://" + where
		}
		attach := []string{"attach", way.device, "--" + string(way.kind), where}
		if way.assist {
			attach = append(attach, "--assist", "zwave")
		}
		if way.hangup != "" {
			attach = append(attach, "--hangup", way.hangup)
		}
		way.agent.MustRun(attach...)
	}
	return network
}

// driveZWaveWays starts a driver on each route. writes is a count, zwavetest.WritesAlways or zwavetest.WritesWhenAsked.
func driveZWaveWays(t *testing.T, modules string, ways []*zwaveWay, writes int) {
	t.Helper()
	for _, way := range ways {
		way.driver = zwavetest.StartDriver(t, way.agent.Host(), modules, way.path, writes)
	}
}
