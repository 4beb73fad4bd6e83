package publish_test

import (
	"cmp"
	"encoding/json"
	"fmt"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/bridge/internal/bridgetest"
	"github.com/serialspan/serialspan/bridge/profile"
	"github.com/serialspan/serialspan/bridge/publish"
	"github.com/serialspan/serialspan/configs/profiles"
	"github.com/serialspan/serialspan/mesh/problem"
)

// radioSerial is the serial number of the one stick that radioProfile matches.
const radioSerial = "RADIO7"

var radioProfile = profile.Profile{Name: "radio", Kind: "zwave", Matches: []profile.Match{{VID: "1234"}}, MaxStale: 1500 * time.Millisecond}

// radioModel is a Zigbee stick that has a built-in profile.
type radioModel struct{ vid, pid, product, line string }

// radioModels is indexed by the first three characters of a stick's serial number.
var radioModels = map[string]radioModel{
	"SKY": {"10c4", "ea60", "SkyConnect v1.0", "115200n81/rtscts"},
	"ZBT": {"303a", "4001", "ZBT-2", "460800n81/rtscts"},
	"SOP": {"10c4", "ea60", "Sonoff Zigbee 3.0 USB Dongle Plus", "115200n81"}, // has the shortest age limit
	"SOE": {"1a86", "55d4", "SONOFF Zigbee 3.0 USB Dongle Plus V2", "115200n81"},
}

var zigbeeProfiles = sync.OnceValue(func() []profile.Profile {
	all, err := profiles.Embedded()
	if err != nil {
		panic(err)
	}
	return slices.DeleteFunc(all, func(p profile.Profile) bool { return p.Kind != "zigbee" })
})

// site is a host with four USB sockets, whose state passes through JSON at each restart.
type site struct {
	*bridgetest.Fixture
	sockets [4]string // the serial number of the stick in each
	rules   []profile.Rule
	custom  []profile.Profile // as from devices.profiles_dir

	diskMu sync.Mutex
	disk   map[string][]byte
}

func newSite(t *testing.T, rules ...profile.Rule) *site {
	s := &site{rules: rules, disk: map[string][]byte{}}
	s.Fixture = bridgetest.NewFixture(t, s.config())
	s.settle()
	return s
}

// stored loads a value from the site's disk, and returns the function that saves it.
func stored[T any](s *site, file string, value *T) func(T) {
	_ = json.Unmarshal(s.disk[file], value) // a missing file leaves it zero
	return func(now T) {
		s.diskMu.Lock()
		defer s.diskMu.Unlock()
		s.disk[file], _ = json.Marshal(now)
	}
}

func (s *site) config() publish.Config {
	s.diskMu.Lock()
	defer s.diskMu.Unlock()
	c := publish.Config{PollInterval: time.Hour, Policy: s.policy()}
	c.OnNames = stored(s, "names", &c.Names)
	c.OnChoices = stored(s, "choices", &c.Policy.Choices)
	c.OnRestrictions = stored(s, "restrictions", &c.Restrictions)
	c.OnTTYRules = stored(s, "tty rules", &c.TTYRules)
	c.OnNameRecords = stored(s, "records", &c.NameRecords)
	c.ChoicesLost = s.disk["choices"] == nil
	return c
}

func (s *site) policy() profile.Policy {
	return profile.Policy{Rules: slices.Clone(s.rules), Profiles: append(profile.Overlay(zigbeeProfiles(), s.custom), radioProfile)}
}

// settle waits until no stick waits for its name.
func (s *site) settle() {
	time.Sleep(11 * time.Second)
	synctest.Wait()
}

func (s *site) restart() {
	s.RestartOwnerWith(s.config)
	s.settle()
}

// apply puts s.rules into effect.
func (s *site) apply(byRestart bool) {
	if byRestart {
		s.restart()
		return
	}
	s.Update(s.policy())
	s.settle()
}

func ttyAt(socket int) string { return fmt.Sprint("/dev/ttyNONE", socket) }

// put moves a stick into a socket, in place of the stick that is there. "" empties the socket.
func (s *site) put(socket int, serial string) {
	if at := slices.Index(s.sockets[:], serial); at >= 0 {
		s.sockets[at] = ""
	}
	s.sockets[socket] = serial

	var here []profile.Candidate
	for i, serial := range s.sockets {
		if serial != "" {
			here = append(here, stickAt(i, serial))
		}
	}
	s.Plug(here...)
	s.Update(s.policy()) // makes the Publisher list the ports
	s.settle()
}

func stickAt(socket int, serial string) profile.Candidate {
	model := cmp.Or(radioModels[serial[:3]], radioModel{vid: "0403", pid: "6001"})
	if serial == radioSerial {
		model.vid = "1234"
	}
	c := bridgetest.USB(ttyAt(socket), model.vid, model.pid, serial, fmt.Sprint("1-", socket))
	c.Product = model.product
	return c
}

func (s *site) port(is func(client.SerialPort) bool) client.SerialPort {
	ports := s.Publisher.Ports()
	if at := slices.IndexFunc(ports, is); at >= 0 {
		return ports[at]
	}
	return client.SerialPort{}
}

func (s *site) portAt(socket int) client.SerialPort {
	return s.port(func(p client.SerialPort) bool { return p.Path == ttyAt(socket) })
}

func (s *site) portNamed(name string) client.SerialPort {
	return s.port(func(p client.SerialPort) bool { return p.Device == name })
}

// problem returns the first problem with this code and object, or zero.
func (s *site) problem(code problem.Code, object string) problem.Problem {
	all := s.Publisher.Diagnose()
	if at := slices.IndexFunc(all, func(p problem.Problem) bool { return p.Code == code && p.Object == object }); at >= 0 {
		return all[at]
	}
	return problem.Problem{}
}

func (s *site) weakened(name string) problem.Problem {
	return s.problem(problem.DeviceWeakened, "device "+name)
}
