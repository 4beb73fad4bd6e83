package esphome

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/base64"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"net"
	"net/netip"
	"reflect"
	"slices"
	"strings"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/bridge/esphome"
	"github.com/serialspan/serialspan/bridge/homeassistant"
	"github.com/serialspan/serialspan/bridge/mdns"
	"github.com/serialspan/serialspan/bridge/profile"
	"github.com/serialspan/serialspan/bridge/session"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/agent/consumer/resolver"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/agent/consumer/tcpports"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/agent/state"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/chans"
	"github.com/serialspan/serialspan/configs"
	"github.com/serialspan/serialspan/mesh"
	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/mesh/problem"
	"github.com/serialspan/serialspan/registry"
)

// offeredFile stores the key and the ports that Home Assistant is configured with.
const offeredFile = "esphome.json"

// offeredState is the content of offeredFile.
type offeredState struct {
	Key     string                  `json:"key"`     // used if the configuration has none
	Devices map[string]offeredStick `json:"devices"` // by entry of esphome.devices
}

// offeredStick is a device as it was when this agent first saw it.
type offeredStick struct {
	Port     uint16          `json:"port"`
	Stick    registry.Device `json:"stick"`
	Last     tcpports.Holder `json:"last,omitzero"`    // the device as this agent last saw it
	IsFormer bool            `json:"former,omitempty"` // the entry was removed, and has not found its device again
	basePort uint16          // the port of esphome.listen when Port was assigned; set only in Set.known
}

// Mesh is the part of mesh.Mesh that a Set uses.
type Mesh interface {
	Self() identity.NodeID
	Members() []mesh.Member
	YieldedTo() (addresses []netip.Addr, yielded bool)
	Watch() (changes <-chan struct{}, stop func())
	Dial(ctx context.Context, to identity.NodeID, protocol string) (net.Conn, error)
	Accept(ctx context.Context, protocol string) (net.Conn, identity.NodeID, error)
}

// Members is the part of cluster.Cluster that a Set uses.
type Members interface {
	NearPeers() []identity.NodeID
	NameOf(identity.NodeID) string
}

// Config holds the arguments of Open. All are required.
type Config struct {
	Dir     string             // the state directory
	Cluster identity.ClusterID // MACs are derived from it
	Mesh    Mesh               // carries Protocol
	Members Members            // lists the other agents
	Logger  *slog.Logger       // receives warnings
	// Server says how the devices are reached. Open sets its State, Announce and Logger.
	Server homeassistant.Config

	Settings func() configs.Config                       // the configuration in use
	Policy   func() profile.Policy                       // the profiles in use
	Resolve  func(query string) (registry.Status, error) // finds a device without contacting its owner
	OnChange func()                                      // is called when the problems change; must not block
}

// Set manages the devices that this agent offers to Home Assistant. It is safe for concurrent use.
type Set struct {
	config     Config
	start      time.Time
	state      *state.File[offeredState]
	identities *state.File[identitiesState]
	commanded  *state.File[commandedState]
	server     *homeassistant.Server
	mdns       *mdns.Responder
	pollNow    chan struct{} // wakes pollOffers when Update needs the first results
	metered    meteredCache

	commanding sync.Mutex // held while commanded changes; acquired before mu

	mu           sync.Mutex
	hasQueried   bool                    // the other agents were queried, or there are none
	others       map[[6]byte]otherOffer  // the devices that other agents offer, by MAC
	offeredSince map[[6]byte]time.Time   // when this agent started to offer each of its devices, by MAC
	notOffered   map[string]offerProblem // the reason for each entry that is not offered
	// known holds each entry's description as it is offered. Changing it disconnects the clients,
	// because they read it only once.
	known map[string]offeredStick
}

// offerProblem is the reason why an entry is not offered.
type offerProblem struct {
	isOfferedElsewhere bool // another agent offers the device
	cause, next        string
	lookup             error // why the device was not found; nil if it was found
}

// String returns "cause; next step", or "" for the zero value.
func (p offerProblem) String() string { return problem.Problem{Cause: p.cause, Next: p.next}.String() }

// Open reads the state files. Nothing is offered until Run is called.
func Open(config Config) *Set {
	o := &Set{config: config, start: time.Now(), pollNow: make(chan struct{}, 1), mdns: mdns.New(config.Logger)}
	o.state = state.Open[offeredState](config.Dir, offeredFile, "entries in Home Assistant lose their key or port", config.Logger)
	o.identities = state.Open[identitiesState](config.Dir, identitiesFile, "Home Assistant may not recognise its sticks", config.Logger)
	o.commanded = state.Open[commandedState](config.Dir, commandedFile, "offers created with \"attach --esphome\" are lost", config.Logger)
	server := config.Server
	server.State = o.deviceState
	server.Announce = o.mdns.Set
	server.Logger = config.Logger
	o.server = homeassistant.New(server)
	return o
}

// Run serves Home Assistant and the other agents, until ctx is done or the mesh fails.
func (o *Set) Run(ctx context.Context) error {
	parts, ctx := errgroup.WithContext(ctx)
	parts.Go(func() error { return o.serveOffers(ctx) })
	parts.Go(func() error { return o.server.Run(ctx) })
	parts.Go(func() error { o.pollOffers(ctx); return nil })
	parts.Go(func() error { o.mdns.Run(ctx); return nil })
	return parts.Wait()
}

// Files returns the state files.
func (o *Set) Files() []state.AnyFile { return []state.AnyFile{o.state, o.identities, o.commanded} }

// Update decides which devices are offered. This depends on the configuration, the
// registry, and the offers of other agents.
func (o *Set) Update() {
	o.mu.Lock()
	defer o.mu.Unlock()

	config := o.settings() // read under mu, so that an older configuration cannot replace a newer one
	o.migrateIdentities(config.Devices)
	o.trackFormer(config.Devices)
	if len(config.Devices) == 0 {
		o.hasQueried = false // pollOffers stops querying, so its results become stale
	}
	if !o.hasQueried && len(config.Devices) > 0 { // first ask whether another agent offers them
		chans.Signal(o.pollNow)
		return
	}

	host, basePort, err := config.Port()
	key, keyErr := config.PSK(o.offerKey(config))
	if err = errors.Join(err, keyErr); err != nil {
		return // unreachable: the configuration was validated when it was loaded
	}

	var all []homeassistant.Offer
	since := map[[6]byte]time.Time{}

	o.settleCollisions(config.Devices)
	found, known, why := o.findSticks(config.Devices, basePort)

	identities, refused := o.identitiesOf(found)
	_, isClone := o.config.Mesh.YieldedTo()
	for _, entry := range found {
		if isClone { // a clone has the original's MACs and key, so Home Assistant would switch to the clone's sticks
			why[entry] = offerProblem{
				isOfferedElsewhere: true,
				cause:              "this host is treated as a copy of the host that offers it",
				next:               "to make it a separate member: serialspan separate",
			}
			continue
		}

		id, refusal := identities[entry], refused[entry]
		if refusal.cause == "" {
			known[entry], refusal = o.withPort(entry, known[entry], basePort, config.Devices)
		}
		if refusal.cause != "" {
			why[entry] = refusal
			continue
		}

		stick := known[entry]
		stick.Stick.USB = id.USB
		if other, is := o.others[id.MAC]; is && yields(age(o.offeredSince[id.MAC]), other.age, o.config.Mesh.Self(), other.node) {
			why[entry] = offerProblem{
				isOfferedElsewhere: true,
				cause:              fmt.Sprintf("%s offers it", o.config.Members.NameOf(other.node)),
				next:               "this agent will take over if that host stops",
			}
			continue
		}

		since[id.MAC] = cmp.Or(o.offeredSince[id.MAC], time.Now())
		coordinator, radio := o.coordinator(entry, stick.Stick)
		all = append(all, homeassistant.Offer{
			Coordinator: coordinator.Port(), CoordinatorAddress: coordinator.Addr(), Radio: radio,
			Device: entry, Listen: host, Port: stick.Port, Key: string(key), Assist: assistFor(stick.Stick.Kind, config.Assist),
			Announce: config.MDNS, Identity: homeassistant.Identity{MAC: id.MAC}, Stick: stick.Stick,
		})
	}

	if !maps.Equal(why, o.notOffered) {
		defer o.config.OnChange()
	}
	o.notOffered = why
	o.offeredSince = since
	o.known = known
	o.server.Set(all)
}

// findSticks returns the listed entries whose devices are known, their descriptions, and why the others are missing.
func (o *Set) findSticks(listed []string, basePort uint16) (found []string, known map[string]offeredStick, why map[string]offerProblem) {
	known = map[string]offeredStick{}
	why = map[string]offerProblem{}
	for _, entry := range listed {
		stick, err := o.stickOf(entry, basePort, listed)
		if resolver.IsEarly(err) {
			continue
		}
		if err != nil {
			p := problem.FromError(problem.ESPHomeNotOffered, "", err)
			why[entry] = offerProblem{cause: p.Cause, next: p.Next, lookup: err}
			continue
		}
		if _, twice := known[entry]; !twice {
			known[entry] = stick
			found = append(found, entry)
		}
	}
	return found, known, why
}

// offerKey returns the key from the configuration. If there is none, it returns the agent's own key,
// which it generates on first use. That key contains no '+' or '/', so that it can be part of a URL.
func (o *Set) offerKey(config configs.ESPHome) string {
	if config.Key != "" || len(config.Devices) == 0 {
		return cmp.Or(config.Key, configs.NoKey)
	}
	o.state.Set(func(s offeredState) (offeredState, bool) {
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
	return o.state.Get().Key
}

// stickOf returns the description of an entry as it is offered, and stores it when the device is first seen. The
// description of a running offer changes only if the device's kind changes.
func (o *Set) stickOf(entry string, basePort uint16, listed []string) (offeredStick, error) {
	stick, ok := o.state.Get().Devices[entry]
	status, err := o.deviceOf(entry)
	if err != nil && (!ok || stick.IsFormer) {
		return stick, fmt.Errorf("waiting for the device: %w", err)
	}
	if stick.IsFormer { // the device has appeared since trackFormer, and that causes another Update
		return stick, &resolver.EarlyError{Query: entry}
	}

	now, isOffered := o.known[entry]
	fresh, d := stick, status.Device
	switch before := stick.Stick; {
	case !ok:
		o.assignIdentity(entry, status, o.earlierName(entry, listed))
		fresh.Stick = storedOf(d)
	case err != nil:
	case d.IsSameStick(before), d.Hardware == before.Hardware && d.Name == before.Name:
		fresh.Stick = storedOf(d)
		if isOffered && d.RuleLine == "" && d.Kind == before.Kind {
			fresh.Stick.Line = before.Line // each session may change d.Line
		}
		if slices.Contains(before.Capabilities, session.CapabilityModem) && !slices.Contains(d.Capabilities, session.CapabilityModem) {
			fresh.Stick.Capabilities = before.Capabilities // the owner may detect the modem lines only at the next open
		}
	case profile.TraitsOf(d.Kind).HasKnownFrames(): // a replacement stick; if its kind is not recognised, the old kind stays
		fresh.Stick.Kind = d.Kind
	}
	if !isOffered || now.Stick.Kind != fresh.Stick.Kind {
		now.Stick = fresh.Stick
	}

	if !isOffered {
		now.basePort = basePort
	}

	if err == nil {
		fresh.Last = tcpports.HolderOf(status)
	}
	if !reflect.DeepEqual(fresh, stick) {
		o.editSticks(func(all map[string]offeredStick) { all[entry] = fresh })
	}
	return now, nil
}

// storedOf returns the fields of a device that are stored in offeredFile.
func storedOf(d registry.Device) registry.Device {
	return registry.Device{
		Name: d.Name, Kind: d.Kind, Line: cmp.Or(d.RuleLine, d.Line), Hardware: d.Hardware,
		Product: d.Product, Profile: d.Profile, Capabilities: d.Capabilities,
	}
}

// coordinator returns the address of an attachment through which other hosts reach the Zigbee stick
// without the ESPHome protocol. The port is 0 if there is no such attachment that mDNS can announce.
// The IP address is the zero value if the attachment listens on all addresses. radio is the stick's
// protocol.
func (o *Set) coordinator(entry string, stick registry.Device) (at netip.AddrPort, radio string) {
	config, policy := o.config.Settings(), o.config.Policy()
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

// assistFor returns the assist for a device of this kind. setting is the value of esphome.assist.
func assistFor(kind, setting string) session.Assist {
	switch isAsked := setting == kind || setting == "all"; {
	case isAsked && profile.TraitsOf(kind).IsZigbee:
		return session.AssistZigbee
	case isAsked && profile.TraitsOf(kind).IsZWave:
		return session.AssistBoth
	}
	return session.AssistStick
}

// deviceState returns the current state of a device, for Home Assistant.
func (o *Set) deviceState(entry string) homeassistant.DeviceState {
	seen := homeassistant.DeviceState{Connected: true, Link: homeassistant.Lost}
	status, err := o.config.Resolve(entry)
	if away, is := errors.AsType[*registry.AwayError](err); is {
		status = away.Device
		seen.Connected = !status.OwnerAlive // the device may still be plugged into an unreachable owner
	} else if err != nil {
		return seen
	}

	seen.HasModemLines = slices.Contains(status.Device.Capabilities, session.CapabilityModem)
	seen.IsShared = slices.Contains(status.Device.Capabilities, session.CapabilityModbus)
	if d := status.Device; status.OwnerAlive {
		seen.Connected = d.State == registry.StateAvailable || d.State == registry.StateInUse
		seen.IsSilent = d.Silent != ""
		if d.State == registry.StateInUse {
			seen.User = cmp.Or(status.UserName, d.User.Short())
			seen.IsHere = d.User == o.config.Mesh.Self()
			if d.User == (identity.NodeID{}) {
				seen.User = "a program on " + o.config.Members.NameOf(status.Owner)
			}
		}
	}

	for _, m := range o.config.Mesh.Members() {
		if m.ID != status.Owner || !status.OwnerAlive {
			continue
		}
		seen.RoundTrip = m.RoundTrip
		switch {
		case m.Path == "":
		case client.RelayOf(m.Path) != "":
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
