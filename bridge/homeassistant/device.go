package homeassistant

import (
	"bytes"
	"cmp"
	"context"
	"encoding/hex"
	"errors"
	"log/slog"
	"math"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/serialspan/serialspan/bridge/esphome"
	"github.com/serialspan/serialspan/bridge/internal/accept"
	"github.com/serialspan/serialspan/bridge/internal/chans"
	"github.com/serialspan/serialspan/bridge/internal/kinds"
	"github.com/serialspan/serialspan/bridge/internal/protocol/zwave"
	"github.com/serialspan/serialspan/bridge/internal/stream/age"
	"github.com/serialspan/serialspan/bridge/line"
	"github.com/serialspan/serialspan/bridge/mdns"
	"github.com/serialspan/serialspan/bridge/session"
	"github.com/serialspan/serialspan/bridge/use"
	"github.com/serialspan/serialspan/mesh/problem"
	"github.com/serialspan/serialspan/registry"
)

// PortName is the name of each device's serial port. Home Assistant stores it in the settings of its
// integrations, so it must not change.
const PortName = "serial"

// The entities of a device, by their IDs.
const (
	entityConnected = "connected"
	entityUser      = "in_use_by"
	entityLink      = "link"
	entityRoundTrip = "round_trip"
	entitySilent    = "silent"
	entityReset     = "reset"
)

// resetRecipe is the recipe that the Reset button runs, except for Z-Wave sticks.
const resetRecipe = "run"

const (
	// pollInterval is how often a device's state is polled. Polling is needed because Config.Watch does
	// not signal every change, for example a new round-trip time.
	pollInterval = 30 * time.Second
	// hideAfter is how long another program must use a Z-Wave stick before the stick is hidden. The
	// delay is needed because the registry may still show an earlier session of this host.
	hideAfter = 10 * time.Second
	// replugTime is how long an unplugged device is still reported as connected while a client holds
	// it. ZHA would otherwise close the port.
	replugTime = session.DefaultHold
)

// device serves one offered device to its clients.
type device struct {
	config               *Config
	log                  *slog.Logger
	offer                Offer
	isZWave              bool
	inUse                chan struct{} // a semaphore, held by the tenure that is using the device
	memory               *use.Memory
	clock                *age.Clock // measures the age of the clients' bytes
	accepting            accept.Loop
	workers              sync.WaitGroup  // the goroutines that run waits for
	announcementsChanged chan<- struct{} // shared with the Server

	mu             sync.Mutex
	changed        *sync.Cond      // signals changes of clients and tenures
	api            *esphome.Server // the protocol state of the device and its clients
	clients        map[*clientConn]struct{}
	tenure         *tenure // nil if no client holds the device
	listenError    error   // why listening failed; nil while listening, and before the start
	state          DeviceState
	otherUseSince  time.Time // since when another program has been using the device; zero if none is
	unpluggedSince time.Time // since when state.Connected has been false; zero while it is true
	hidden         bool      // the stick is hidden from Home Assistant
	homeID         uint32    // ID of the Z-Wave network; 0 if it is unknown, or the stick was never used
	hasHomeID      bool      // the stick has reported homeID
	homeIDAsked    time.Time // when the stick was last asked for homeID
	isSilent       bool      // the stick did not respond to the last request for homeID
	openError      error     // why the latest attempt of a client to open the device failed; nil if it succeeded
}

// Status is the current status of an offered device.
type Status struct {
	Offer Offer
	Err   error // why clients cannot connect; nil if they can
	// Problem is "cause; what to do" while the device is listening but fails to accept clients.
	// Otherwise it is empty.
	Problem string
	// Diagnosis is Problem with its cause and next step in separate fields.
	Diagnosis problem.Problem
	DeviceState
	Clients []string // the connected clients
	// Hidden is true if a Z-Wave stick is hidden from Home Assistant, because another program is using
	// it, or the ID of its network is unknown.
	Hidden  bool
	HomeID  uint32         // ID of a Z-Wave stick's network; 0 if it is unknown, or the stick was never used
	Silent  bool           // the Z-Wave stick does not respond to the request for HomeID
	Records []mdns.Service // mDNS announcements
	// Entities are the device's entities in Home Assistant. States holds their current values, by
	// entity ID.
	Entities []esphome.Entity
	States   map[string]any
}

func newDevice(config *Config, o Offer, announcementsChanged chan<- struct{}) *device {
	d := &device{
		config: config, offer: o, announcementsChanged: announcementsChanged, log: config.Logger.With("device", o.Device),
		isZWave: kinds.Of(o.Stick.Kind).IsZWave,
		inUse:   make(chan struct{}, 1), memory: use.NewMemory(session.TakePolite), clients: map[*clientConn]struct{}{},
	}
	d.clock = age.NewClock(config.Use.Slept)
	d.changed = sync.NewCond(&d.mu)
	d.hidden = d.isZWave // a Z-Wave stick is hidden until the ID of its network is known

	settings, _ := line.Parse(o.Stick.Line)
	about := esphome.Device{
		Name: o.Host(), MAC: o.MAC, Title: o.Stick.Name, Maker: o.Stick.USB.Maker, Model: modelOf(o.Stick), Version: config.Version,
		Key: []byte(o.Key), IsZWave: d.isZWave, Port: PortName, Line: settings, Entities: d.entities(),
	}
	if len(o.Key) == 0 {
		about.Key = nil
	}
	if slices.Contains(o.Stick.Capabilities, session.CapabilityModem) || d.ignoresMissingLines() {
		about.Outputs = line.ModemOutputs
	}

	d.api = esphome.NewServer(about, nil)
	d.api.SetHidden(d.hidden)
	return d
}

// ignoresMissingLines reports whether setting DTR and RTS succeeds even if the port has neither, as with a PTY or a TCP
// port. ZHA sets them at every start of a TI stick, and gives up if that fails. Home Assistant sets them to identify
// the firmware of its own sticks, and installs a new one if that fails.
func (d *device) ignoresMissingLines() bool { return kinds.Of(d.offer.Stick.Kind).IsZigbee }

// modelOf returns the text under which Home Assistant lists the device's port.
func modelOf(stick registry.Device) string { return cmp.Or(stick.Product, stick.Name) }

func (d *device) entities() []esphome.Entity {
	all := []esphome.Entity{
		{Kind: esphome.EntityBinary, ID: entityConnected, Name: "Connected", Class: "connectivity"},
		{Kind: esphome.EntityText, ID: entityUser, Name: "In use by"},
		{Kind: esphome.EntityText, ID: entityLink, Name: "Link"},
		{Kind: esphome.EntityNumber, ID: entityRoundTrip, Name: "Round trip", Class: "duration", Unit: "ms", Decimals: 1},
		{Kind: esphome.EntityBinary, ID: entitySilent, Name: "Silent", Class: "problem"},
	}
	if d.isZWave || slices.Contains(d.offer.Stick.Capabilities, session.CapabilityReset+resetRecipe) {
		all = append(all, esphome.Entity{Kind: esphome.EntityButton, ID: entityReset, Name: "Reset", Class: "restart"})
	}
	return all
}

// run offers the device until ctx is done.
func (d *device) run(ctx context.Context) {
	defer d.clock.Start(ctx)()
	defer d.workers.Wait()
	d.workers.Go(func() { d.watch(ctx) })
	d.listen(ctx)
}

// watch updates the device's state, until ctx is done.
func (d *device) watch(ctx context.Context) {
	changes, stop := d.config.Watch()
	defer stop()
	tick := time.NewTicker(pollInterval)
	defer tick.Stop()
	due := time.NewTimer(hideAfter)
	defer due.Stop()
	for {
		if wait := d.update(ctx); wait > 0 {
			due.Reset(wait)
		}
		select {
		case <-changes:
		case <-tick.C:
		case <-due.C:
		case <-ctx.Done():
			return
		}
	}
}

// update reads the device's state, and reports changes to the clients. If wait is positive, call update
// again after that time, when hideAfter or replugTime expires.
func (d *device) update(ctx context.Context) (wait time.Duration) {
	seen := d.config.State(d.offer.Device)
	d.mu.Lock()
	defer d.mu.Unlock()

	first := d.state == DeviceState{}
	d.state = seen
	switch isOther := seen.User != "" && !(seen.IsHere && len(d.inUse) > 0); {
	case !isOther:
		d.otherUseSince = time.Time{}
	case d.otherUseSince.IsZero():
		d.otherUseSince = time.Now()
		if first {
			d.otherUseSince = d.otherUseSince.Add(-hideAfter)
		}
	}

	if seen.Connected {
		d.unpluggedSince = time.Time{}
	} else if d.unpluggedSince.IsZero() {
		d.unpluggedSince = time.Now()
	}
	// An unplugged device has no user, so at most one of the two timeouts is running.
	wait = max(time.Until(d.otherUseSince.Add(hideAfter)), time.Until(d.unpluggedSince.Add(replugTime)))

	if d.homeID == 0 && d.isUsedElsewhereLocked() {
		d.hasHomeID = false // the other program may create a network
	}
	if seen.HasModemLines {
		d.api.AddOutputs(line.ModemOutputs)
	}
	d.updateHiddenLocked()

	for id, value := range d.statesLocked() {
		d.api.SetState(id, value)
	}
	if !d.isZWave {
		d.api.SetUSB(d.usbLocked())
	}

	needsHomeID := d.isZWave && !d.hasHomeID
	isFree := seen.Connected && seen.User == ""
	if needsHomeID && isFree && time.Since(d.homeIDAsked) >= pollInterval {
		d.homeIDAsked = time.Now()
		d.workers.Go(func() { d.askHomeID(ctx) })
	}

	d.flushLocked()
	chans.Signal(d.announcementsChanged)
	return wait
}

// isUsedElsewhereLocked reports whether a program that is not a client of this package has been using
// the device for at least hideAfter. mu is held.
func (d *device) isUsedElsewhereLocked() bool {
	return !d.otherUseSince.IsZero() && time.Since(d.otherUseSince) >= hideAfter
}

// updateHiddenLocked hides a Z-Wave stick from Home Assistant, or shows it. mu is held.
func (d *device) updateHiddenLocked() {
	hidden := d.isZWave && (!d.hasHomeID || d.isUsedElsewhereLocked())
	if hidden == d.hidden {
		return
	}
	d.hidden = hidden
	d.api.SetHidden(hidden)
	for v := range d.clients {
		if v.client.IsHomeAssistant() && !d.isTenureOf(v) {
			v.closeLocked() // Home Assistant reads the device's description only when it connects
		}
	}
}

// statesLocked returns the current values of the entities. mu is held.
func (d *device) statesLocked() map[string]any {
	states := map[string]any{
		entityConnected: d.state.Connected && d.state.Link != Lost,
		entityUser:      d.state.User,
		entityLink:      string(d.state.Link),
		entityRoundTrip: nil,
	}
	states[entitySilent] = nil
	if d.state.Link != Lost { // without a path to the owner, the state is unknown
		states[entitySilent] = d.state.IsSilent
	}
	if d.tenure != nil {
		states[entityUser] = d.tenure.client.client.String()
	}
	if d.state.RoundTrip > 0 && d.state.Link != Lost {
		states[entityRoundTrip] = math.Round(float64(d.state.RoundTrip)/float64(time.Millisecond)*10) / 10
	}
	return states
}

func (d *device) usbLocked() esphome.USB {
	number := func(text string) uint64 {
		n, _ := strconv.ParseUint(text, 16, 16) // 0 if text is empty
		return n
	}
	hw, usb := d.offer.Stick.Hardware, d.offer.Stick.USB
	hw.Interface, _, _ = strings.Cut(hw.Interface, ".") // "01.2" is a tty of interface 1; usb.Port distinguishes the ttys
	return esphome.USB{
		Connected: d.state.Connected || (d.tenure != nil && time.Since(d.unpluggedSince) < replugTime),
		Product:   d.offer.Stick.Product, Serial: hw.Serial,
		VID: uint16(number(hw.VID)), PID: uint16(number(hw.PID)), Interface: uint8(number(hw.Interface)),
		Maker: usb.Maker, Release: usb.Release, Class: usb.Class, Port: usb.Port,
	}
}

func (d *device) status() Status {
	d.mu.Lock()
	defer d.mu.Unlock()
	s := Status{
		Offer: d.offer, Err: d.listenError, DeviceState: d.state, Hidden: d.hidden, HomeID: d.homeID,
		Records: d.recordsLocked(), Entities: d.entities(), States: d.statesLocked(),
	}
	s.Diagnosis = d.accepting.Problem()
	s.Problem = s.Diagnosis.String()
	isAvailable := d.state.Connected && d.otherUseSince.IsZero()
	s.Silent = d.isSilent && !d.hasHomeID && isAvailable
	for v := range d.clients {
		s.Clients = append(s.Clients, v.client.String())
	}
	slices.Sort(s.Clients)
	return s
}

// press resets the device when the Reset button is pressed.
func (d *device) press(ctx context.Context) {
	var err error
	if d.isZWave {
		err = d.resetZWave(ctx)
	} else {
		err = d.config.Reset(ctx, d.offer.Device, resetRecipe)
	}
	if err != nil {
		d.log.Warn("could not reset the device for Home Assistant", "err", err)
		return
	}
	d.log.Info("device was reset by Home Assistant")
}

// stickTimeout is how long a stick may take to respond.
const stickTimeout = 3 * time.Second

// A stick's acknowledgements of a frame, and the schedule for retransmitting a refused frame (INS12350,
// 6.3).
const (
	ack, nak, can = 0x06, 0x15, 0x18

	maxTries   = 4
	pauseFirst = 100 * time.Millisecond
	pauseMore  = time.Second // added to the pause for each further try
)

var errSilent = errors.New("the stick is not responding")

// askHomeID asks an unused Z-Wave stick for the ID of its network: Home Assistant needs it before any
// program has used the stick.
func (d *device) askHomeID(ctx context.Context) {
	err := d.sendAgentFrame(ctx, zwave.AskHome(), func(*tenure) bool { return d.hasHomeID })
	d.mu.Lock()
	d.isSilent = err == errSilent
	d.mu.Unlock()
	if err != nil {
		d.log.Info("stick did not report its Z-Wave network; asking again later", "err", err)
	}
}

// resetZWave restarts the stick. The stick itself notifies the program that is using it.
func (d *device) resetZWave(ctx context.Context) error {
	d.mu.Lock()
	if d.tenure != nil {
		d.tenure.addLocked(request{esphome.Request{Kind: esphome.KindData, Data: zwave.SoftReset()}, d.clock.Now()})
		d.changed.Broadcast()
		d.mu.Unlock()
		return nil
	}
	d.mu.Unlock()
	return d.sendAgentFrame(ctx, zwave.SoftReset(), func(t *tenure) bool { return t.lastAck == ack })
}

// sendAgentFrame sends a frame of the agent's own to a stick that no client holds. It retransmits the
// frame if the stick refuses it. It waits until isDone returns true. mu is held while isDone runs.
func (d *device) sendAgentFrame(ctx context.Context, frame []byte, isDone func(*tenure) bool) error {
	t := &tenure{device: d, opening: true}
	u, err := t.open(ctx)
	if err != nil {
		return err
	}
	defer func() { <-d.inUse }()
	defer u.Finish(finishTimeout, nil)

	if err := u.Send([]byte{nak}); err != nil { // terminates a partial frame from an earlier program
		return err
	}

	isRefused := func() bool { return t.lastAck == nak || t.lastAck == can }
	for try := range maxTries {
		t.waitFor(pauseFirst+time.Duration(max(try-1, 0))*pauseMore, func() bool { return false })
		d.mu.Lock()
		t.lastAck = 0
		d.mu.Unlock()
		if err := u.Send(frame); err != nil {
			return err
		}

		done, refused := false, false
		t.waitFor(stickTimeout, func() bool {
			done = isDone(t)
			refused = isRefused()
			return done || refused
		})
		if done {
			return nil
		}
		// A reset that got no response may still have worked, so it is not repeated. The request for
		// the home ID is harmless, so it gets a second try.
		if !refused && (try > 0 || !bytes.Equal(frame, zwave.AskHome())) {
			break
		}
	}

	d.mu.Lock()
	defer d.mu.Unlock()
	return cmp.Or(t.useErr, errSilent)
}

// waitFor waits until isOver returns true or the use ends, but at most for limit. mu is held while
// isOver runs.
func (t *tenure) waitFor(limit time.Duration, isOver func() bool) {
	d, late := t.device, false
	timer := time.AfterFunc(limit, func() {
		d.mu.Lock()
		defer d.mu.Unlock()
		late = true
		d.changed.Broadcast()
	})
	defer timer.Stop()
	d.mu.Lock()
	defer d.mu.Unlock()
	for !isOver() && !late && t.useErr == nil {
		d.changed.Wait()
	}
}

// The mDNS service types that other programs browse for.
const (
	serviceESPHome = "_esphomelib._tcp"         // Home Assistant
	serviceZWave   = "_zwave._tcp"              // Z-Wave JS
	serviceZigbee  = "_zigbee-coordinator._tcp" // ZHA, Zigbee2MQTT
)

// isCoordinator reports whether the device is announced as a networked Zigbee stick, which ZHA
// discovers automatically. Such a device is not also announced as an ESPHome device, because ZHA would
// find the stick twice.
func (d *device) isCoordinator() bool { return d.offer.Coordinator != 0 && d.offer.Radio != "" }

// recordsLocked returns the device's current mDNS announcements. There are none while another program
// is using a device that is not shared, because Home Assistant would set it up a second time. mu is held.
func (d *device) recordsLocked() []mdns.Service {
	o := d.offer
	isOccupied := d.isUsedElsewhereLocked() && !d.state.IsShared
	if !o.Announce || d.listenError != nil || d.hidden || isOccupied {
		return nil
	}

	mac := hex.EncodeToString(o.MAC[:])
	at, _ := netip.ParseAddr(o.Listen) // an empty Listen means all addresses
	if at.IsUnspecified() {
		at = netip.Addr{}
	}

	if d.isCoordinator() {
		return []mdns.Service{{
			Type: serviceZigbee, Name: o.Stick.Name, Host: o.Host(), Port: o.Coordinator, Address: o.CoordinatorAddress,
			Text: []string{"radio_type=" + o.Radio, "serial_number=" + cmp.Or(o.Stick.Hardware.Serial, mac)},
		}}
	}

	text := []string{
		"mac=" + mac, "friendly_name=" + o.Stick.Name, "version=" + esphome.Version, "network=ethernet",
		"project_name=" + esphome.ProjectOf(modelOf(o.Stick)), "project_version=" + d.config.Version,
	}
	if o.Key != "" {
		text = append(text, "api_encryption="+esphome.Encryption)
	}

	all := []mdns.Service{{Type: serviceESPHome, Name: o.Host(), Host: o.Host(), Port: o.Port, Text: text, Address: at}}
	if d.isZWave {
		all = append(all, mdns.Service{Type: serviceZWave, Name: o.Stick.Name, Host: o.Host(), Port: o.Port, Text: []string{"protocol=esphome"}, Address: at})
	}
	return all
}
