package homeassistant

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"reflect"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/serialspan/serialspan/bridge/internal/chans"
	"github.com/serialspan/serialspan/bridge/mdns"
	"github.com/serialspan/serialspan/bridge/session"
	"github.com/serialspan/serialspan/bridge/use"
	"github.com/serialspan/serialspan/registry"
)

// Config configures a Server. All fields but Observe, Listen and Announce are required.
type Config struct {
	// Use finds devices and dials their nodes.
	Use use.Config
	// Observe may replace the Resolve and Dial with which a client uses a device. Default: they stay.
	Observe func(device string, config use.Config) use.Config
	// State returns the present state of a device.
	State func(device string) DeviceState
	// Watch returns a channel that signals when State may have another result, and a function that
	// ends it.
	Watch func() (changes <-chan struct{}, stop func())
	// Reset runs a reset recipe of a device.
	Reset func(ctx context.Context, device, recipe string) error
	// Listen listens on an address. Default: TCP.
	Listen func(ctx context.Context, address string) (net.Listener, error)
	// Announce replaces the services that are announced by mDNS. Default: nothing is announced.
	Announce func([]mdns.Service)
	// Version of the software, for people.
	Version string
	// Logger. Required.
	Logger *slog.Logger
}

// Offer is a device to offer to Home Assistant.
type Offer struct {
	Device string // NAME or NAME@NODE
	Listen string // IP address; empty: all of this machine
	Port   uint16 // TCP
	// Key is the pre-shared key of package esphome; empty: connections are not encrypted.
	Key string
	// Assist is for a Z-Wave stick: session.AssistStick, or session.AssistBoth to acknowledge the
	// program's frames as well. For a Zigbee stick only session.AssistZigbee has an effect.
	Assist   session.Assist
	Announce bool // by mDNS
	Identity
	// Coordinator is this machine's TCP port with the raw bytes of a Zigbee stick, and Radio the
	// stick's protocol, one of profile.Radios. Zero values: there is none.
	Coordinator uint16
	Radio       string
	// CoordinatorAddress is the address on which Coordinator listens; zero value: all.
	CoordinatorAddress netip.Addr
	// Stick describes the device. It does not change later, because clients read it only once.
	Stick registry.Device
}

// Link is the kind of path to a device's node.
type Link string

// The kinds of paths.
const (
	Direct  Link = "direct"
	Relayed Link = "relayed"
	Lost    Link = "lost"
)

// DeviceState is the present state of a device.
type DeviceState struct {
	// Connected: it is plugged in and usable, as far as this node knows.
	Connected bool
	// User names the user of the device, for people; empty: none. IsHere: the user is on this node.
	User   string
	IsHere bool
	Link   Link
	// IsSilent: it sends nothing, although its node answers and its port is open.
	IsSilent bool
	// HasModemLines: the port has DTR and RTS. Offer.Stick may not say that yet.
	HasModemLines bool
	// RoundTrip is that between this node and the device's node; 0: not measured.
	RoundTrip time.Duration
}

// Server offers devices. Run does the work; all methods are safe for concurrent use.
type Server struct {
	config               Config
	announcementsChanged chan struct{} // signals that the announcements may have changed

	mu      sync.Mutex
	start   func(*running) // runs a device on a goroutine of Run; nil: Run does not run
	devices map[string]*running
}

// running is a device whose run may have been started.
type running struct {
	*device
	cancel  context.CancelFunc // nil: not started
	stopped chan struct{}
}

// New returns a Server that offers nothing.
func New(config Config) *Server {
	if config.Listen == nil {
		config.Listen = listenTCP
	}
	if config.Announce == nil {
		config.Announce = func([]mdns.Service) {}
	}
	return &Server{config: config, announcementsChanged: make(chan struct{}, 1), devices: map[string]*running{}}
}

// Set replaces the offered devices. If an Offer did not change, its clients stay connected.
func (s *Server) Set(offers []Offer) {
	s.mu.Lock()
	defer s.mu.Unlock()
	wanted := map[string]Offer{}
	for _, o := range offers {
		wanted[o.Device] = o
	}
	for name, d := range s.devices {
		if !reflect.DeepEqual(d.offer, wanted[name]) {
			if d.cancel != nil {
				d.cancel()
				<-d.stopped
			}
			delete(s.devices, name)
			chans.Signal(s.announcementsChanged)
		}
	}
	for name, o := range wanted {
		if s.devices[name] == nil {
			s.devices[name] = &running{device: newDevice(&s.config, o, s.announcementsChanged)}
			if s.start != nil {
				s.start(s.devices[name])
			}
		}
	}
}

// Run offers the devices until ctx is done, and returns nil then.
func (s *Server) Run(ctx context.Context) error {
	var workers sync.WaitGroup
	s.mu.Lock()
	if s.start != nil {
		s.mu.Unlock()
		return errors.New("run server for Home Assistant: already running")
	}
	s.start = func(d *running) {
		ctx, cancel := context.WithCancel(ctx)
		d.cancel = cancel
		d.stopped = make(chan struct{})
		workers.Go(func() {
			defer close(d.stopped)
			defer cancel()
			d.run(ctx)
		})
	}
	for _, d := range s.devices {
		s.start(d)
	}
	s.mu.Unlock()
	workers.Go(func() { s.announce(ctx) })
	<-ctx.Done()
	s.mu.Lock()
	s.start = nil
	s.mu.Unlock()
	workers.Wait()
	return nil
}

// announce keeps the mDNS announcements up to date, until ctx is done.
func (s *Server) announce(ctx context.Context) {
	for chans.Wait(ctx, s.announcementsChanged) {
		var all []mdns.Service
		for _, d := range s.Statuses() {
			all = append(all, d.Records...)
		}
		s.config.Announce(all)
	}
}

// Statuses returns all offered devices, sorted by name.
func (s *Server) Statuses() []Status {
	s.mu.Lock()
	defer s.mu.Unlock()
	all := make([]Status, 0, len(s.devices))
	for _, d := range s.devices {
		all = append(all, d.status())
	}
	slices.SortFunc(all, func(a, b Status) int { return strings.Compare(a.Offer.Device, b.Offer.Device) })
	return all
}

// Identity identifies a device in Home Assistant. If it changes, Home Assistant's entries for the
// device are lost.
type Identity struct{ MAC [6]byte }

// IdentityOf returns the identity of a stick. Each agent computes the same one. If the stick has a
// serial number, the identity does not depend on its port, node or name. Otherwise it depends on the
// name and on cluster, the ID of the cluster.
//
// A listed serial number counts here, so that the result stays that of release 0.1.0. For a stick
// whose serial number is not unique, pass only the name.
func IdentityOf(cluster string, stick registry.Device) (id Identity) {
	h := sha256.New()
	if hw := stick.Hardware; hw.HasOwnSerial() || hw.HasListedSerial() {
		fmt.Fprintf(h, "stick\x00%s\x00%s\x00%s\x00%s", hw.VID, hw.PID, hw.Serial, hw.Interface)
	} else {
		fmt.Fprintf(h, "name\x00%s\x00%s", cluster, stick.Name)
	}
	copy(id.MAC[:], h.Sum(nil))
	const local, group = 2, 1 // bits of the first byte (IEEE 802, section 8.2)
	id.MAC[0] = id.MAC[0]&^group | local
	return id
}

// Host is the host name of the ESPHome device.
func (id Identity) Host() string { return "serialspan-" + hex.EncodeToString(id.MAC[3:]) }
