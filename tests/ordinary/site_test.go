package ordinary

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"net/netip"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"github.com/serialspan/serialspan/tests/internal/daemons"
	"github.com/serialspan/serialspan/tests/internal/lab"
	"github.com/serialspan/serialspan/tests/internal/observe"
	"github.com/serialspan/serialspan/tests/internal/releases"
)

// link describes the network between the two hosts of a site.
type link struct {
	name      string
	roundTrip time.Duration
	jitter    time.Duration // the most that is added to each packet
	isRelayed bool
	uploader  string // the host whose packets an upload delays during the busy time, or ""
}

func planLinks(dice *rand.Rand) []link {
	const ms = time.Millisecond
	return []link{
		{name: "LAN", roundTrip: ms},
		{name: "LTE", roundTrip: between(dice, 30*ms, 100*ms), jitter: 20 * ms},
		{name: "relay", roundTrip: between(dice, 30*ms, 100*ms), jitter: 20 * ms, isRelayed: true},
		{name: "satellite", roundTrip: 660 * ms, jitter: 10 * ms},
		{name: "upload at shed", roundTrip: 30 * ms, jitter: 5 * ms, uploader: "shed"},
		{name: "upload at server", roundTrip: 30 * ms, jitter: 5 * ms, uploader: "server"},
	}
}

// site is a cluster with one link. The host shed has the devices, and server has the programs.
type site struct {
	day
	t    *testing.T
	link link
	wan  *lab.WAN

	shed, server *lab.Agent
	agents       []*lab.Agent // also the relay
	devices      []*device

	hours period // in which programs send commands
	busy  period // in which streams flow, and an upload runs
	diary diary

	slowest time.Duration // the longest time that a message took; set by audit
}

func runSite(t *testing.T, d day, l link, cast []role) {
	s := &site{day: d, t: t, link: l}
	s.plugIn(cast)
	s.startAgents()
	s.awaitDevices()

	dawn := time.Now()
	busyFrom := dawn.Add(between(s.dice("busy time"), dayLength*15/100, dayLength*40/100))
	s.hours = period{dawn, dawn.Add(dayLength)}
	s.busy = period{busyFrom, busyFrom.Add(dayLength * 40 / 100)}

	var actors sync.WaitGroup
	for _, dev := range s.devices {
		actors.Go(newProgram(s, dev).play)
	}
	actors.Go(s.disturb)
	actors.Go(s.upload)
	actors.Go(s.pollStatus)
	actors.Go(s.checkAssists)
	actors.Wait()

	s.audit()
}

// dice is like day.dice, but differs between the sites.
func (s *site) dice(purpose string) *rand.Rand { return s.day.dice(s.link.name + " " + purpose) }

// roundTripAt returns the longest round trip at a time.
func (s *site) roundTripAt(t time.Time) time.Duration {
	if s.isUploadingAt(t) {
		return s.link.roundTrip + 2*s.link.jitter + uploadDelay
	}
	return s.link.roundTrip + 2*s.link.jitter
}

func (s *site) isUploadingAt(t time.Time) bool { return s.link.uploader != "" && s.busy.contains(t) }

func (s *site) plugIn(cast []role) {
	links := s.t.TempDir()
	for i, r := range cast {
		dev := newDevice(s.t, r)
		dev.path = filepath.Join(links, r.String())
		dev.address = fmt.Sprint("127.0.0.1:", 4000+i)
		s.devices = append(s.devices, dev)
	}
}

func (s *site) startAgents() {
	t := s.t
	secret := lab.NewSecretBy(t, s.binary)
	start := func(binary string, host *lab.Host, settings lab.Settings) *lab.Agent {
		settings["log"] = lab.Settings{"level": "info"}
		agent := lab.StartAgentBy(t, binary, host, host.Name, secret, settings)
		s.agents = append(s.agents, agent)
		return agent
	}

	network := lab.NewNetwork(t, "shed", "server")
	shed, server := network.Host("shed"), network.Host("server")
	shedSettings, serverSettings := s.shedSettings(shed), s.serverSettings()
	serverSettings["cluster"] = joining(shed)
	shedSettings["mesh"], serverSettings["mesh"] = releases.MeshUnderTest(t)

	if s.link.isRelayed {
		cloud := network.AddHostAt(t, "cloud", relayAddress)
		network.Separate(t, shed, server)
		s.wan = network.AddWAN(t, cloud, s.link.roundTrip/2, s.link.jitter/2, s.dice("jitter")) // each packet crosses it twice
		start(s.binary, cloud, lab.Settings{})
		shedSettings["cluster"], serverSettings["cluster"] = joining(cloud), joining(cloud)
	} else {
		s.wan = network.AddWAN(t, shed, s.link.roundTrip, s.link.jitter, s.dice("jitter"))
	}

	s.shed = start(s.owner, shed, shedSettings)
	s.server = start(s.binary, server, serverSettings)
}

var relayAddress = netip.MustParseAddr("10.91.3.2")

func joining(host *lab.Host) lab.Settings { return lab.Settings{"join": []string{host.Addr.String()}} }

func (s *site) shedSettings(shed *lab.Host) lab.Settings {
	rules := []lab.Settings{{"name": spareDevice, "match": lab.Settings{"path": lab.NewTTY(s.t).Path}, "line": spareLines[0]}}
	for i, dev := range s.devices {
		rule := lab.Settings{"name": dev.String()}
		maps.Copy(rule, dev.kind.rule)

		if dev.kind.isGateway {
			daemons.StartGateway(s.t, shed, fmt.Sprint("tcp,127.0.0.1,", 2000+i), dev.tty.Path, 0, "kickolduser: true")
			rule["connect"] = fmt.Sprint("tcp://127.0.0.1:", 2000+i)
		} else {
			rule["match"] = lab.Settings{"path": dev.tty.Path}
		}
		rules = append(rules, rule)
	}
	return lab.Settings{"devices": lab.Settings{"rules": rules}}
}

func (s *site) serverSettings() lab.Settings {
	attachments := []lab.Settings{{"device": spareDevice, "tcp": spareAddresses[0]}}
	offered := []string{}
	for _, dev := range s.devices {
		switch dev.way {
		case byPTY, byTCP, byRFC2217:
			attachments = append(attachments, attachmentOf(dev))
		case byESPHome:
			offered = append(offered, dev.String())
		}
	}

	esphome := lab.Settings{"devices": offered, "listen": "127.0.0.1:6060", "key": "none", "mdns": false}
	return lab.Settings{"attachments": attachments, "esphome": esphome}
}

func attachmentOf(dev *device) lab.Settings {
	attachment := lab.Settings{"device": dev.String(), string(dev.way): dev.address}
	switch {
	case dev.way == byPTY:
		attachment["pty"] = dev.path
	case dev.kind.name == modbus.name:
		attachment["answer_within"] = "4s" // the default for a socket is not meant for slow links
	}

	if dev.kind.assist != "" {
		attachment["assist"] = dev.kind.assist
	}
	return attachment
}

// awaitDevices waits until the programs could start, and the hosts have connected in advance.
func (s *site) awaitDevices() {
	for _, dev := range s.devices {
		s.server.WaitDevice(dev.String())
		if dev.way == byESPHome {
			dev.address = awaitOffer(s.t, s.server, dev.String())
		}
	}

	if s.link.isRelayed {
		observe.WaitPath(s.t, s.server, "shed", "via cloud")
	}
	lab.Pass(s.t, 3*time.Second+6*s.link.roundTrip)

	for _, dev := range s.devices {
		if dev.isZWaveProxy() {
			dev.forgetTraffic()
		}
	}
}
