package device

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/serialspan/serialspan/bridge/capture"
	"github.com/serialspan/serialspan/bridge/internal/history"
	"github.com/serialspan/serialspan/bridge/internal/incident"
	"github.com/serialspan/serialspan/bridge/internal/link"
	"github.com/serialspan/serialspan/bridge/internal/slot"
	"github.com/serialspan/serialspan/bridge/profile"
	"github.com/serialspan/serialspan/bridge/session"
	"github.com/serialspan/serialspan/mesh/identity"
)

// Config is what all devices of a node share. All fields but Report are required.
type Config struct {
	// Open opens a port. An error that wraps port.ErrBusy says that another
	// program has it.
	Open func(PortSpec) (slot.Port, error)
	// IsDisplaced reports whether another stick has the path of this one at present.
	IsDisplaced func(profile.Candidate) bool
	// Dial connects to a gateway.
	Dial func(ctx context.Context, network, address string) (net.Conn, error)
	// Look checks without opening the port at a path whether it could be opened. The
	// error says why not.
	Look func(path string) error
	// NameOf returns a member's name, for texts that people read.
	NameOf func(identity.NodeID) string
	// Window is how many bytes each direction of a session keeps.
	Window int
	// EndedSessions remembers ended sessions, for all devices of the node.
	EndedSessions *EndedSessions
	// CrashedAt is a time until which an agent or a device may have sent Modbus requests, whose
	// answers it did not await. It may be zero.
	CrashedAt time.Time
	// Slept returns how long this host has been suspended so far. Default: a standstill.SleepClock.
	Slept func() time.Duration
	// Changed is called when the results of View or Sessions may have changed. It must
	// not block.
	Changed func()
	// Lost is called when a port was lost: its hardware may be at another port now. It
	// must not block.
	Lost func()
	// Replug pulls a device out and plugs it in again, or dials its gateway again. It blocks meanwhile.
	Replug func(name string) error
	// Report is called with each incident of a device. It must not block. Default: nothing is called.
	Report func(incident.Incident)
	// Histories stores the histories of rules with KeepHistory. It may be nil.
	Histories history.Files
	Logger    *slog.Logger // required
}

// errWithdrawn ends a device that the policy no longer publishes.
var errWithdrawn = errors.New("it is no longer published")

// Device is a published device: its port, and the leases of its users. The port is
// opened at its first use, and again whenever it was lost. The package comment lists
// its parts, and the goroutines; they belong to Run.
type Device struct {
	parts
	arbiter  *arbiter
	cancel   context.CancelCauseFunc // ends Run; cause errWithdrawn if only this device ends
	hasMoved atomic.Bool             // the hardware is at another owner now
}

// parts are the parts of a device that the roles of its leases work with.
type parts struct {
	*core
	settings    *settings
	modem       *modem
	signals     *signals
	portManager *portManager
	bus         *bus // idle unless the rule says "protocol: modbus"
}

// New returns a device that does nothing until Run. cancel must cancel the context
// that Run gets.
func New(config Config, spec Want, cancel context.CancelCauseFunc) *Device {
	c := newCore(config, spec)
	c.historyStore.Open(&c.history, config.Histories, spec.Name, spec.storedHistorySize())
	return newDevice(c, cancel)
}

// Renamed is New for the hardware of d, which is withdrawn, under another name. The new device takes the
// history of d. A stored history must have its new name already.
func (d *Device) Renamed(spec Want, cancel context.CancelCauseFunc) *Device {
	config := d.config
	if d.AwaitsAnswers() {
		config.CrashedAt = time.Now()
	}
	if d.spec().Rule.History == 0 {
		return New(config, spec, cancel) // a rule may have kept a file under the new name
	}
	c := newCore(config, spec)
	d.historyStore.Close()
	c.history.MoveFrom(&d.history)
	c.historyStore.ContinueFrom(&d.historyStore, &c.history, spec.Name, spec.storedHistorySize())
	c.history.Add(capture.Event{Kind: capture.Gap, Direction: capture.FromDevice, Unknown: true}) // the port is opened again
	c.history.Add(capture.Event{Kind: capture.Note, Text: "renamed from " + d.name})
	return newDevice(c, cancel)
}

func newDevice(c *core, cancel context.CancelCauseFunc) *Device {
	p := parts{core: c, settings: &settings{core: c}, modem: newModem(c), bus: newBus(c)}
	p.signals = &signals{core: c, settings: p.settings, modem: p.modem, running: make(chan struct{}, 1)}
	p.portManager = &portManager{core: c, settings: p.settings, modem: p.modem, pump: newPump(c, p.bus), recheck: make(chan struct{}, 1), useChanged: make(chan struct{}, 1)}
	return &Device{parts: p, arbiter: &arbiter{parts: p}, cancel: cancel}
}

// Withdraw ends Run, and all sessions with session.CodeWithdrawn: the policy no
// longer publishes the device.
func (d *Device) Withdraw() { d.cancel(errWithdrawn) }

// Update applies a changed rule, or a changed place of the hardware. An open port
// stays open unless the change needs another one. eventful says that hardware came
// or went: an open that failed before may work now, and is tried at once. Calls must not overlap.
func (d *Device) Update(spec Want, hardwareChanged bool) {
	old := d.spec().Rule
	d.silence.applySpec(spec)
	if old.Line.Baud != spec.Rule.Line.Baud || old.DTR != spec.Rule.DTR || old.RTS != spec.Rule.RTS {
		d.silence.disturb()
	}
	d.history.Resize(spec.Rule.History)
	d.historyStore.Resize(spec.storedHistorySize())
	if spec.Present {
		d.hasMoved.Store(false)
	}
	d.portManager.applySpec(spec, hardwareChanged)
	d.arbiter.applyRule(old, spec.Rule)
}

// Run opens the port when somebody first asks for it, and keeps it open until ctx is
// done. When the port is lost, sessions wait for it for the hold time.
func (d *Device) Run(ctx context.Context) {
	d.leases.spawn(func() { announceUsers(ctx, d.leases, d.config.NameOf) })
	d.leases.spawn(func() { d.silence.watch(ctx, d.config.Changed, d.replugSilent) })
	d.leases.spawn(func() { d.reportHostPauses(ctx) })
	d.portManager.run(ctx)
	d.leases.close(endReason(ctx))
	d.portManager.completeRequests()
	d.endAll(endReason(ctx))
	d.bus.stop()
	d.leases.workers.Wait()
	d.historyStore.Close()
}

// endReason returns the reason that consumers get when Run ends.
func endReason(ctx context.Context) session.CloseError {
	if errors.Is(context.Cause(ctx), errWithdrawn) {
		return session.CloseError{Code: session.CodeWithdrawn}
	}
	return session.CloseError{Code: session.CodeShuttingDown}
}

func (d *Device) replugSilent() error {
	d.log.Info("device is silent, replugging it as its rule specifies")
	return d.config.Replug(d.name)
}

// PendingOpen counts an OPEN against the limits of its node, until it is answered.
type PendingOpen interface {
	// Queue is called before each wait for a busy device. From then on, the OPEN does not delay other
	// streams of its node. Queue returns false if too many OPENs of that node are waiting.
	Queue() bool
	// Done is called when the device is granted or refused.
	Done()
}

// Serve runs a session stream whose OPEN was read from frames. It gives the device to the
// peer or refuses it, calls pending.Done, and carries bytes until the stream ends. Then it
// closes conn. The session outlives the stream by the hold time, unless the consumer
// closed it. Serve returns nil if the consumer closed the session, else why the session
// or the stream ended.
func (d *Device) Serve(ctx context.Context, conn net.Conn, frames *link.FrameReader, open session.Open, peer identity.NodeID, pending PendingOpen) error {
	return d.arbiter.serve(ctx, conn, frames, open, peer, pending)
}

// EndPeer ends all sessions of a peer, monitors included. After it returns, nothing from
// them reaches the device.
func (d *Device) EndPeer(peer identity.NodeID, why session.CloseError) {
	var ending sync.WaitGroup
	for _, l := range d.leases.all() {
		if l.peer == peer {
			ending.Go(func() { d.end(l, why) })
		}
	}
	ending.Wait()
}

// Allows reports whether the rule lets the peer open the device.
func (d *Device) Allows(peer identity.NodeID) bool { return d.spec().Rule.Allows(peer) }

// HasStick reports whether the device's hardware is this stick; see Want.Stick.
func (d *Device) HasStick(stick int) bool { return d.spec().Stick == stick }

// Bootloader returns Want.Bootloader.
func (d *Device) Bootloader() profile.Candidate { return d.spec().Bootloader }

// HadWriter reports whether somebody has opened the device to write, however shortly.
func (d *Device) HadWriter() bool { return d.leases.hadWriter.Load() }

// IsGateway reports whether the device is behind a gateway.
func (d *Device) IsGateway() bool { return d.spec().isGateway() }

// Redial ends the connection to the gateway, if there is one, and waits for the next dial. Sessions
// go on. The error is a *session.CloseError that says why there is no connection, or that of ctx.
func (d *Device) Redial(ctx context.Context) error {
	d.portManager.releaseFor(errRedial)
	return d.AwaitDial(ctx)
}

// AwaitDial dials the gateway unless it is connected, and waits for the result. Errors: see Redial.
func (d *Device) AwaitDial(ctx context.Context) error {
	return d.portManager.requestWithin(ctx, awaitDialTimeout)
}

// NoteReplug says that the device is being replugged. Unless the device itself has asked for that,
// it counts as a reset.
func (d *Device) NoteReplug() { d.silence.noteReplug() }

// ReportReplug records the event for a replug that has succeeded.
func (d *Device) ReportReplug() {
	d.report(incident.Incident{Kind: incident.Reset, Text: "the agent replugged the device"})
}

// Signal changes the port's outputs step by step, on behalf of a person at this node. It
// blocks for the waits between the steps. The last state of DTR and RTS also holds after
// a replug, and at the begin of later sessions. A break ends with the steps.
func (d *Device) Signal(ctx context.Context, steps []profile.Step) error {
	if err := (profile.Recipe{Name: "signal", Steps: steps}).Check(); err != nil {
		return err
	}
	if err := d.signal(ctx, steps); err != nil {
		return err
	}
	d.log.Info("signal sent", "steps", len(steps))
	return nil
}

// Reset runs a recipe of the device's profile, as Signal does.
func (d *Device) Reset(ctx context.Context, recipe string) error {
	steps, err := d.spec().recipe(recipe)
	if err == nil {
		err = d.signal(ctx, steps)
	}
	if err != nil {
		return err
	}
	d.log.Info("device reset", "recipe", recipe)
	return nil
}

// signal runs the steps of a person, for whom the port is opened if necessary.
func (d *Device) signal(ctx context.Context, steps []profile.Step) error {
	defer d.portManager.pin()()
	noPortErr := error(session.CodeGone)
	if why, ok := errors.AsType[*session.CloseError](d.portManager.request(ctx)); ok && why.Text != "" {
		noPortErr = fmt.Errorf("%w: %s", why.Code, why.Text)
	}
	if ctx.Err() != nil {
		return ctx.Err()
	}
	if d.signals.changesState(steps) {
		d.silence.noteReset()
	}
	return d.signals.run(ctx, steps, nil, noPortErr)
}

// movedDeliveryTimeout bounds how long the sessions of a stick that moved may take to deliver
// what the stick had sent here.
const movedDeliveryTimeout = 2 * time.Second

// Moved is called when another owner has the hardware now. In the background it lets
// the sessions deliver what they have, ends them, and then calls gone, which shall
// withdraw the device. If Moved is at work already, a call does nothing.
func (d *Device) Moved(owner identity.NodeID, gone func()) {
	if d.leases.closeReason() != nil || d.hasMoved.Swap(true) {
		return
	}
	why := session.CloseError{Code: session.CodeMoved, Text: fmt.Sprintf("now at %s", d.config.NameOf(owner))}
	d.log.Info("device is plugged in elsewhere", "node", owner)
	leases := d.leases.all()
	d.leases.spawn(func() {
		ctx, cancel := context.WithTimeout(context.Background(), movedDeliveryTimeout)
		defer cancel()
		var ending sync.WaitGroup
		for _, l := range leases {
			ending.Go(func() {
				l.link.WaitDelivered(ctx, movedDeliveryTimeout)
				d.end(l, why)
			})
		}
		ending.Wait()
		gone()
	})
}
