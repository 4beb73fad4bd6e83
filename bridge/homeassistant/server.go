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
	// Use configures how to find devices and connect to their owners.
	Use use.Config
	// Observe may replace the Resolve and Dial functions with which a client opens a device. By
	// default, Use applies unchanged.
	Observe func(device string, config use.Config) use.Config
	// State returns the current state of a device.
	State func(device string) DeviceState
	// Watch returns a channel that signals when the result of State may have changed, and a function
	// that stops the watch.
	Watch func() (changes <-chan struct{}, stop func())
	// Reset runs a reset recipe of a device.
	Reset func(ctx context.Context, device, recipe string) error
	// Listen listens on an address. Default: TCP.
	Listen func(ctx context.Context, address string) (net.Listener, error)
	// Announce replaces the services that are announced by mDNS. Default: nothing is announced.
	Announce func([]mdns.Service)
	// Version is the version of the software, for display.
	Version string
	// Logger is required.
	Logger *slog.Logger
}

// Offer is a device to offer to Home Assistant.
type Offer struct {
	Device string // NAME or NAME@NODE
	Listen string // IP address; empty means all addresses of this host
	Port   uint16 // the TCP port
	// Key is the pre-shared key of package esphome. If it is empty, connections are not encrypted.
	Key string
	// Assist selects the assist. For a Z-Wave stick it is session.AssistStick, or session.AssistBoth to
	// acknowledge the program's frames as well. For a Zigbee stick, only session.AssistZigbee has an
	// effect.
	Assist   session.Assist
	Announce bool // announce the device with mDNS
	Identity
	// Coordinator is the TCP port on this host that carries the raw bytes of a Zigbee stick. Radio is
	// the stick's protocol, one of profile.Radios. Both are zero if there is no such port.
	Coordinator uint16
	Radio       string
	// CoordinatorAddress is the address on which Coordinator listens. The zero value means all
	// addresses.
	CoordinatorAddress netip.Addr
	// Stick describes the device. It does not change later, because clients read it only once.
	Stick registry.Device
}

// Link is the kind of path to a device's owner.
type Link string

// The kinds of paths.
const (
	Direct  Link = "direct"
	Relayed Link = "relayed"
	Lost    Link = "lost"
)

// DeviceState is the current state of a device.
type DeviceState struct {
	// Connected is true if the device is plugged in and usable, as far as this host knows.
	Connected bool
	// User is the display name of the device's consumer, or empty if there is none. IsHere is true if
	// that consumer is on this host.
	User   string
	IsHere bool
	// IsShared is true if the device serves several programs at once, as a Modbus bus does.
	IsShared bool
	Link     Link
	// IsSilent is true if the device sends nothing, although its owner is reachable and its port is
	// open.
	IsSilent bool
	// HasModemLines is true if the port has DTR and RTS. Offer.Stick may not list them yet.
	HasModemLines bool
	// RoundTrip is the round-trip time between this host and the device's owner, or 0 if it was not
	// measured.
	RoundTrip time.Duration
}

// Server offers devices. Run does the work; all methods are safe for concurrent use.
type Server struct {
	config               Config
	announcementsChanged chan struct{} // signals that the announcements may have changed

	mu      sync.Mutex
	start   func(*running) // starts a device on a goroutine of Run; nil while Run is not running
	devices map[string]*running
}

// running is a device together with the means to stop its goroutine.
type running struct {
	*device
	cancel  context.CancelFunc // nil if the device was not started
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

// IdentityOf returns the identity of a stick. Every agent computes the same result. If the stick has a
// serial number, the identity does not depend on its port, host or name. Otherwise it depends on the
// name and on cluster, the ID of the cluster.
//
// IdentityOf also uses a serial number that is known to be shared (Hardware.HasListedSerial), so that
// the result is the same as in release 0.1.0. For a stick whose serial number is not unique, pass only
// the name.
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
