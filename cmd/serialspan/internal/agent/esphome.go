package agent

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/base64"
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"reflect"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/serialspan/serialspan/bridge/esphome"
	"github.com/serialspan/serialspan/bridge/homeassistant"
	"github.com/serialspan/serialspan/bridge/mdns"
	"github.com/serialspan/serialspan/bridge/session"
	"github.com/serialspan/serialspan/bridge/use"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/statefile"
	"github.com/serialspan/serialspan/configs"
	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/registry"
)

// offeredFile has the key and the ports that the entries in Home Assistant use.
const offeredFile = "esphome.json"

// homeAssistantPort is the port on which Home Assistant itself listens for ESPHome devices.
const homeAssistantPort = 6054

// offeredState is the content of offeredFile.
type offeredState struct {
	Key     string                  `json:"key"`     // used if the configuration has none
	Devices map[string]offeredStick `json:"devices"` // by entry of esphome.devices
}

// offeredStick is a device as it was when this agent first saw it.
type offeredStick struct {
	Port  uint16          `json:"port"`
	Stick registry.Device `json:"stick"`
}

// offers are the devices that this agent offers to Home Assistant.
type offers struct {
	state      *statefile.File[offeredState]
	identities *statefile.File[identitiesState]
	server     *homeassistant.Server
	mdns       *mdns.Responder
	wanted     chan struct{} // wakes followOffers at the first need

	mu     sync.Mutex
	asked  bool                    // the other agents were asked, or there are none
	others map[[6]byte]otherOffer  // their devices, by MAC
	since  map[[6]byte]time.Time   // this agent's devices, by MAC, and since when it offers them
	why    map[string]offerProblem // entries that are not offered
	known  map[string]offeredStick // unchanged since the start, since clients read it only once
}

// offerProblem is why an entry is not offered.
type offerProblem struct {
	silent bool // another agent offers the device
	text   string
}

func (a *Agent) openOffers() {
	a.offers.state = statefile.Open[offeredState](a.store.Dir(), offeredFile, "entries in Home Assistant lose their key or port", a.log)
	a.offers.identities = statefile.Open[identitiesState](a.store.Dir(), identitiesFile, "Home Assistant may not recognise its sticks", a.log)
	a.offers.wanted, a.offers.mdns = make(chan struct{}, 1), mdns.New(a.log)
	a.offers.server = homeassistant.New(homeassistant.Config{
		Use:     use.Config{Resolve: a.resolver.Target, Opened: a.resolver.Remember, Watch: a.registry.Watch, Dial: a.dialOwner, Hold: configs.DefaultHold, Window: session.DefaultWindow},
		Observe: a.observeHomeAssistant,
		State:   a.lookForHome, Watch: a.changes.watch,
		Reset: func(ctx context.Context, device, recipe string) error {
			_, err := a.Signal(ctx, device, []string{"reset=" + recipe})
			return err
		},
		Announce: a.offers.mdns.Set, Version: a.options.Version, Logger: a.log,
	})
}

// offerDevices decides which devices are offered. This depends on the configuration, the
// registry, and the offers of other agents.
func (a *Agent) offerDevices() {
	config := a.settings.Current().ESPHome
	o := &a.offers
	o.mu.Lock()
	defer o.mu.Unlock()
	if !o.asked && len(config.Devices) > 0 { // first ask whether another agent offers them
		select {
		case o.wanted <- struct{}{}:
		default:
		}
		return
	}
	host, first, err := config.Port()
	key, keyErr := config.PSK(a.offerKey(config))
	if err = errors.Join(err, keyErr); err != nil {
		return // the configuration was checked
	}
	assist := session.AssistStick
	if config.Assist != "" {
		assist = session.AssistBoth
	}
	var all []homeassistant.Offer
	why, since, known := map[string]offerProblem{}, map[[6]byte]time.Time{}, map[string]offeredStick{}
	a.keepOldIdentities(config.Devices)
	var found []string
	for _, entry := range config.Devices {
		stick, err := a.stickOf(entry, first, config.Devices)
		if err != nil {
			why[entry] = offerProblem{text: err.Error()}
			continue
		}
		if _, twice := known[entry]; !twice {
			known[entry], found = stick, append(found, entry)
		}
	}
	identities, refused := a.identitiesOf(found)
	for _, entry := range found {
		stick, id := known[entry], identities[entry]
		if text := refused[entry]; text != "" {
			why[entry] = offerProblem{text: text}
			continue
		}
		stick.Stick.USB = id.USB
		if other, is := o.others[id.MAC]; is && yields(age(o.since[id.MAC]), other.age, a.mesh.Self(), other.node) {
			why[entry] = offerProblem{silent: true, text: fmt.Sprintf("%s offers it; this agent takes over if that one stops", a.nameOf(other.node))}
			continue
		}
		if since[id.MAC] = o.since[id.MAC]; since[id.MAC].IsZero() {
			since[id.MAC] = time.Now()
		}
		coordinator, radio := a.coordinator(entry, stick.Stick)
		all = append(all, homeassistant.Offer{
			Coordinator: coordinator.Port(), CoordinatorAddress: coordinator.Addr(), Radio: radio,
			Device: entry, Listen: host, Port: stick.Port, Key: string(key), Assist: assist, Announce: config.MDNS, Identity: homeassistant.Identity{MAC: id.MAC}, Stick: stick.Stick,
		})
	}
	if !maps.Equal(why, o.why) {
		defer a.changes.tell()
	}
	o.why, o.since, o.known = why, since, known
	o.server.Set(all)
}

// offerKey returns the key of the configuration. If there is none, it returns the agent's own
// key, and makes that first if necessary. The key has no '+' and '/', so that it can be part of
// a URL.
func (a *Agent) offerKey(config configs.ESPHome) string {
	if config.Key != "" || len(config.Devices) == 0 {
		return cmp.Or(config.Key, configs.NoKey)
	}
	a.offers.state.Set(func(s offeredState) (offeredState, bool) {
		if s.Key != "" {
			return s, false
		}
		for s.Key == "" || strings.ContainsAny(s.Key, "+/") {
			key := make([]byte, esphome.KeySize)
			_, _ = rand.Read(key) // never fails (crypto/rand)
			s.Key = base64.StdEncoding.EncodeToString(key)
		}
		return s, true
	})
	return a.offers.state.Get().Key
}

// stickOf returns the kept stick and port of an entry. When the device is seen for the first
// time, stickOf keeps it. The port then follows from the entry's place in the list; if that
// port is taken, the next free one is used.
func (a *Agent) stickOf(entry string, first uint16, listed []string) (offeredStick, error) {
	stick, ok := a.offers.state.Get().Devices[entry]
	status, err := a.deviceOf(entry)
	if err != nil && !ok {
		return stick, fmt.Errorf("it waits for the device: %w", err)
	}
	now, isOffered := a.offers.known[entry]
	fresh, d := stick, status.Device
	switch before := stick.Stick; {
	case !ok:
		a.keepFirstIdentity(entry, d)
		fresh.Stick = storedOf(d)
	case err != nil:
	case d.IsSameStick(before), d.Hardware == before.Hardware && d.Name == before.Name:
		fresh.Stick = storedOf(d)
		if isOffered && d.RuleLine == "" {
			fresh.Stick.Line = before.Line // each session may change d.Line
		}
		if slices.Contains(before.Capabilities, session.CapabilityModem) && !slices.Contains(d.Capabilities, session.CapabilityModem) {
			fresh.Stick.Capabilities = before.Capabilities // its owner may learn them only at the next open
		}
	}
	a.offers.state.Set(func(s offeredState) (offeredState, bool) {
		before := s.Devices[entry]
		s.Devices = maps.Clone(s.Devices)
		if s.Devices == nil {
			s.Devices = map[string]offeredStick{}
		}
		place := first + uint16(slices.Index(listed, entry)) // does not depend on which device is seen first
		for port := place; fresh.Port < first || fresh.Port == homeAssistantPort || isPortTaken(s.Devices, listed, entry, fresh.Port); port++ {
			fresh.Port = port
		}
		s.Devices[entry] = fresh
		return s, !reflect.DeepEqual(before, fresh)
	})
	if isOffered {
		return now, nil
	}
	return fresh, nil
}

// storedOf returns the part of a device that offeredFile has.
func storedOf(d registry.Device) registry.Device {
	return registry.Device{
		Name: d.Name, Kind: d.Kind, Line: cmp.Or(d.RuleLine, d.Line), Hardware: d.Hardware, Product: d.Product, Profile: d.Profile, Capabilities: d.Capabilities,
	}
}

// isPortTaken reports whether another entry of the list has the port.
func isPortTaken(all map[string]offeredStick, listed []string, entry string, port uint16) bool {
	for _, other := range listed {
		if stick, ok := all[other]; ok && other != entry && stick.Port == port {
			return true
		}
	}
	return false
}

// coordinator returns the address of an attachment through which other machines reach the Zigbee
// stick without the ESPHome protocol. Its port is 0 if there is none that mDNS can announce, and its
// IP address is the zero value if it listens on all. radio is the stick's protocol.
func (a *Agent) coordinator(entry string, stick registry.Device) (at netip.AddrPort, radio string) {
	config, policy := a.settings.Current(), a.settings.Policy()
	for _, spec := range config.Attachments {
		text := spec.TCP
		if strings.HasPrefix(text, ":") {
			text = "0.0.0.0" + text
		}
		switch address, err := netip.ParseAddrPort(text); {
		case err != nil || spec.Device != entry || !spec.Expose:
		case address.Addr().IsUnspecified():
			at = netip.AddrPortFrom(netip.Addr{}, address.Port())
		case address.Addr().Is4() && !address.Addr().IsLoopback():
			at = address
		}
	}
	for _, known := range policy.Profiles {
		if known.Name == stick.Profile {
			radio = known.Radio
		}
	}
	return at, radio
}

// lookForHome returns the present state of a device, for Home Assistant.
func (a *Agent) lookForHome(entry string) homeassistant.DeviceState {
	seen := homeassistant.DeviceState{Connected: true, Link: homeassistant.Lost}
	status, err := a.resolver.Resolve(entry)
	if away, is := errors.AsType[*registry.AwayError](err); is {
		status = away.Device
		seen.Connected = !status.OwnerAlive // an unreachable node may still have it
	} else if err != nil {
		return seen
	}
	seen.HasModemLines = slices.Contains(status.Device.Capabilities, session.CapabilityModem)
	if d := status.Device; status.OwnerAlive {
		seen.Connected = d.State == registry.StateAvailable || d.State == registry.StateInUse
		if d.State == registry.StateInUse {
			seen.User, seen.IsHere = cmp.Or(status.UserName, d.User.Short()), d.User == a.mesh.Self()
			if d.User == (identity.NodeID{}) {
				seen.User = "a program of " + a.nameOf(status.Owner)
			}
		}
	}
	for _, m := range a.mesh.Members() {
		if m.ID != status.Owner || !status.OwnerAlive {
			continue
		}
		switch seen.RoundTrip = m.RoundTrip; {
		case m.Path == "":
		case strings.HasPrefix(m.Path, "via "):
			seen.Link = homeassistant.Relayed
		default:
			seen.Link = homeassistant.Direct
		}
	}
	return seen
}

func age(since time.Time) time.Duration {
	if since.IsZero() {
		return 0
	}
	return time.Since(since)
}
