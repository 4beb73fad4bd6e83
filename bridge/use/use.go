package use

import (
	"context"
	"crypto/rand"
	"errors"
	"log/slog"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/serialspan/serialspan/bridge/internal/incident"
	"github.com/serialspan/serialspan/bridge/internal/link"
	"github.com/serialspan/serialspan/bridge/internal/standstill"
	"github.com/serialspan/serialspan/bridge/internal/uart"
	"github.com/serialspan/serialspan/bridge/line"
	"github.com/serialspan/serialspan/bridge/session"
	"github.com/serialspan/serialspan/mesh/identity"
)

const (
	// firstRedialPause is the first pause between two attempts to get a stream. It grows up
	// to link.MaxRedialPause. A change of the registry or of the members ends a pause early.
	firstRedialPause = 50 * time.Millisecond
	// minRedialPause is the shortest pause, even if there are changes: with many members, the
	// registry changes all the time.
	minRedialPause = 100 * time.Millisecond
	// dialTimeout bounds one attempt: resolve, dial, OPEN, ACCEPT. It is dialRoundTrips longer: those
	// for a path, for the handshakes of WireGuard and QUIC, and for OPEN.
	dialTimeout    = 5 * time.Second
	dialRoundTrips = 3 + link.LostRoundTrips
)

var (
	errHoldExpired = errors.New("device was out of reach for longer than the hold time")
	// errBroke is wrapped by the error of an attempt whose stream broke before the owner
	// answered.
	errBroke = errors.New("stream broke before the owner responded")
	// ErrLocalClosed ends a use: its application closed.
	ErrLocalClosed = errors.New("application closed")
)

// Config is the same for all uses of a node. All fields but Look, Report and Slept are required.
type Config struct {
	// Resolve finds a device by name or name@node. It may ask nodes whether they are alive.
	Resolve func(ctx context.Context, query string) (Target, error)
	// Look is Resolve for a resumed use whose stream runs already. It is called on another goroutine, and its
	// failure makes no program wait. Default: such a use lacks its device's kind until the next stream.
	Look func(ctx context.Context, query string) (Target, error)
	// Opened is called when a session begins, with the name and the device it led to. Its
	// RuleLine may come from the owner's answer.
	Opened func(query string, target Target)
	// Watch returns a channel that signals when Resolve or Dial may have another result, and
	// a function that ends it.
	Watch func() (changes <-chan struct{}, stop func())
	// Dial opens a stream to a device's owner, which may be this node.
	Dial func(ctx context.Context, owner identity.NodeID) (net.Conn, error)
	// Hold is the hold time of a use until an owner sends its own in ACCEPT.
	Hold time.Duration
	// Window is how many bytes a session keeps in each direction.
	Window int
	// Report is called with each outage, hang-up and gap. It must not block. Default: nothing is called.
	Report func(Incident)
	// Slept returns how long this host has been suspended so far, which Go's monotonic clock does not count.
	// Waiting commands age by it. Default: measured on Linux, and 0 on other systems.
	Slept func() time.Duration
}

// Options are those of one use.
type Options struct {
	Device string // name or name@node
	Kind   string // for session.Open.Kind
	Line   string // line settings at the start; empty: the device keeps its own
	// Program names the application in incidents. Empty: the receiver of Config.Report names it.
	Program string
	// SetsLine applies Line also if other consumers share the device, as SetLine does.
	SetsLine bool
	// Frameless: ignore data bits and parity of all line settings, because a PTY cannot
	// express them. The device keeps its own.
	Frameless bool
	// FailFast ends the use on a refusal before the first session: a person waits for the
	// answer. An error of Config.Resolve is no refusal if its method IsUndecided returns true.
	FailFast bool
	// OnBusy, if set, makes the use wait for its first session for as long as the device is in use, and never
	// take the device. It is called whenever the owner gives a new reason, and must not block. Call Await
	// before Send, because nothing limits how long the bytes would wait. The use ends if it later loses the device to another,
	// or if its session expires.
	OnBusy func(reason string)
	// ReadOnly asks to read along. The use discards the application's bytes and settings.
	ReadOnly bool
	// Gather holds the device's bytes back until none came for this time, but at most 100 ms or
	// 4 KiB. 0: they pass at once.
	Gather time.Duration
	// Since asks for the device's history of that time, for monitors, if the owner keeps one.
	// 0: none. Only the first session has it.
	Since time.Duration
	// Claim is as in session.Open.
	Claim string
	// IsUnhurried makes Finish wait for the last bytes however slow the device is, as long as the session lasts.
	// That does not apply to a device with a stale limit, with Assist, or while another application waits.
	IsUnhurried bool
	// SurvivesRestart suspends the use when this process ends, for the next process.
	SurvivesRestart bool
	// Assist is the help with a Z-Wave stick that the use asks the owner for. With
	// session.AssistBoth, this node acknowledges the program's frames at once. No frame
	// reaches the stick after the program has stopped waiting for it. If the owner does not
	// grant its part, all bytes pass unchanged. session.AssistZigbee is the same for a Zigbee stick.
	Assist session.Assist
	// AnswerWithin is how long the answer to a Modbus request may take. 0: it depends on the request, the
	// bus and the Sink.
	AnswerWithin time.Duration
	// ModbusRecord gets the ends of Modbus requests. Default: nobody does.
	ModbusRecord *ModbusRecord
	// OnChange is called when a session begins, or when another consumer takes the device.
	// It may be nil.
	OnChange func()
	// OnEvent is called for each report of the owner about the UART, when it arrives. That may be
	// before the application has got the earlier bytes. It must not block, and may be nil.
	OnEvent func(Event)
	// Unopened takes the device for a program that opens the port later. DTR and RTS stay off until
	// the control for that open.
	Unopened bool
	// Driven are outputs that the program has set in an earlier use, and On those of them that are on.
	// They make no pulse when this use begins.
	Driven, On line.ModemLines
	// Hangup says when the application is hung up. HangupNever overrides FailFast, and does not suit Assist.
	Hangup Hangup
	// Waited is how long the application has already waited for the device, with HangupNever. It counts towards
	// the first hold time.
	Waited time.Duration
	// StartsInLongWait continues the long wait of the previous process, with HangupNever.
	StartsInLongWait bool
	// Previous is a use that has ended while the application stayed connected; it may be nil. A Zigbee stick may
	// have lost power since, so this use can end with ErrStickRestarted when the stick returns.
	Previous *Use
}

// Use is one application's use of a device; see the package comment. Two goroutines work for
// it: run, which also reads the stream, and the one that reads the application and calls Send.
type Use struct {
	Options
	config      *Config
	log         *slog.Logger
	programSink link.Sink
	observers   observers
	reporter    *reporter
	right       *Right    // to take the device from another consumer
	assist      assist    // nil: all bytes pass unchanged
	gather      *gatherer // nil: bytes pass at once
	decider     *decider
	locator     locator
	slept       func() time.Duration // Config.Slept or its default

	listening  atomic.Bool   // see SetListening
	roundTrip  time.Duration // to the owner, as the last attempt knew it; only run uses it
	lastStream lastStream

	requests *requests // for a Modbus bus
	program  *Program  // the application of Send
	plain    plainModbus

	closedLinks sync.WaitGroup // goroutines of closed links; joined by run
	cancel      context.CancelCauseFunc
	done        chan struct{}

	mu          sync.Mutex
	changed     *sync.Cond // signals changes of link, open and over
	link        *link.Link // of the present session, or of the next
	uart        *uart.State
	counters    counters
	longWait    longWait
	advice      hangupAdvice
	hasSession  bool          // the owner has accepted link: there is a session
	isAccepting bool          // open was just set, and the observers and the stream are still to follow
	target      Target        // of link, if open
	hold        time.Duration // from the owner's ACCEPT; before that from Config
	staleLimit  time.Duration // from the owner's ACCEPT; 0: there is none
	attempts    uint64        // how many OPENs were sent
	hadSession  bool          // there was a session
	isOver      bool
	isAbandoned bool   // the bytes of the closed application were dropped; see YieldTo
	suspended   bool   // see Save
	failure     error  // why there is no stream now
	users       string // other users of the device, from its owner
}

// New returns a use that does nothing until Start. Received bytes go to the application by
// to, which may also be a SessionObserver, a LossObserver and a StatusObserver.
func New(config *Config, log *slog.Logger, to link.Sink, r *Right, o Options) *Use {
	if o.ReadOnly {
		o.Line = ""
	}
	if o.Hangup == HangupNever {
		o.FailFast = false
	} else {
		o.Waited = 0
		o.StartsInLongWait = false
	}
	u := &Use{Options: o, config: config, log: log, programSink: to, observers: observersOf(to), right: r, hold: config.Hold, done: make(chan struct{})}
	u.Previous = nil // or a long outage would keep a chain of ended uses in memory
	u.slept = config.Slept
	if u.slept == nil {
		u.slept = standstill.SleepClock()
	}
	u.changed = sync.NewCond(&u.mu)
	u.reporter = newReporter(config, o)
	settings, _ := line.Parse(o.Line) // zero if it is empty
	u.uart = uart.NewState(uart.Config{Line: settings, SetsLine: o.SetsLine, Frameless: o.Frameless, ReadOnly: o.ReadOnly, Unopened: o.Unopened, Driven: o.Driven, On: o.On})
	u.requests = newRequests(o, u.slept, func() bool { return u.View().Failure != nil })
	u.program = u.newOwnProgram()
	u.plain.use = u
	u.assist = u.newAssist()
	u.locator = locator{use: u}
	u.lastStream = lastStream{began: time.Now(), slept: u.slept(), lastFrameAt: time.Now()}
	u.decider = newDecider(o, firstState(o))
	u.longWait.isActive = o.StartsInLongWait
	if o.Gather > 0 {
		u.gather = newGatherer(to, o.Gather)
	}
	u.link = link.New(newID(), config.Window, u.sink(), log)
	link.WatchSleep(u.link, standstill.SleepSteps(u.slept))
	return u
}

func newID() (id session.ID) {
	_, _ = rand.Read(id[:]) // never fails (crypto/rand)
	return id
}

// Start runs the use on a goroutine of workers. At its end it calls ended with the reason. ctx
// ends it.
func (u *Use) Start(ctx context.Context, workers *sync.WaitGroup, ended func(error)) {
	ctx, cancel := context.WithCancelCause(ctx)
	u.cancel = cancel
	workers.Go(func() {
		defer close(u.done)
		err := u.run(ctx)
		u.reportEnd(err, ctx.Err() == nil || isLossOfPower(err))
		if errors.Is(err, errHoldExpired) && u.reporter.hasClosed.Load() && u.HadSession() {
			err = ErrLocalClosed // there is nobody to hang up
		}
		cancel(err)
		ended(err)
	})
}

// Cancel ends a started use, with err as the reason. It does not wait.
func (u *Use) Cancel(err error) { u.cancel(err) }

// Wait blocks until the use is over.
func (u *Use) Wait() { <-u.done }

// HoldTime is how long the use goes on without a stream. It comes with each ACCEPT: the owner
// keeps the session that long, so the consumer must not give up earlier.
func (u *Use) HoldTime() time.Duration {
	u.mu.Lock()
	defer u.mu.Unlock()
	return u.hold
}

// SetListening says whether the application has closed its sending side, and only waits for a reply.
// Meanwhile the owner gives the device to any consumer that asks, and the use ends with its session.
// SetListening(false) may block like Send.
func (u *Use) SetListening(on bool) {
	if u.listening.Swap(on) == on || u.ReadOnly {
		return
	}
	if u.isInLongWait() {
		return // there is no owner to tell
	}
	if on {
		u.Link().OfferControl(session.Control{Kind: session.KindListens, Bits: 1}) // without room, others wait a moment
	} else {
		u.Control(session.Control{Kind: session.KindListens})
	}
}

// FinishListening is Finish for an application that may still read. When its bytes are delivered,
// FinishListening calls wait, and ends the use after that. A use with assist does not wait: it would
// confirm frames for a program that may be gone.
func (u *Use) FinishListening(limit time.Duration, next <-chan struct{}, wait func()) {
	if u.assist != nil {
		u.Finish(limit, next)
		return
	}
	if deliverRest(u, limit, next) {
		u.SetListening(true)
		wait()
	}
	u.Cancel(ErrLocalClosed)
	u.Wait()
}

// endSession ends the session, if there is one, and prepares the next.
func (u *Use) endSession(why session.CloseError) {
	if u.HasSession() {
		u.close(why, newID())
	}
}

// close closes the link and counts the bytes that are lost with it. next is the ID of the next
// session; zero: there is none.
func (u *Use) close(why session.CloseError, next session.ID) {
	l := u.Link()
	lost := l.Close(why)
	u.closedLinks.Go(l.Wait)
	stats, _ := l.View()
	u.mu.Lock()
	u.users = ""
	u.uart.NewSession()
	if !u.countsBytesLocked() {
		lost = 0
	}
	u.counters.countLoss(uint64(lost))
	whyLost := u.whyLostLocked()
	if next != (session.ID{}) {
		u.counters.totals.Add(totalsOf(stats))
		u.link = link.New(next, u.config.Window, u.sink(), u.log)
		u.hasSession = false
		u.target = Target{}
		link.WatchSleep(u.link, standstill.SleepSteps(u.slept))
		u.changed.Broadcast()
	}
	u.mu.Unlock()
	if u.assist != nil {
		u.assist.sessionEnds()
	}
	if lost > 0 {
		u.observers.bytesLost(uint64(lost))
		u.Report(incident.Lost(incident.ToDevice, uint64(lost), whyLost))
		u.log.Warn("session lost; bytes for the device may be lost with it", "session", l.ID, "lost", lost, "reason", why.Code.Error())
	}
}

// whyLostLocked returns the reason for the gap that closing the link causes. mu is held.
func (u *Use) whyLostLocked() string {
	if u.isAbandoned {
		return "it had closed the port in an outage, and the next program would have received the response"
	}
	if u.longWait.isActive && !u.hasSession {
		return "it had no session within the hold time"
	}
	return "the session ended before they were acknowledged"
}

// countsBytesLocked reports whether the application's bytes count as sent or lost. They do not if
// FailFast ends the use before its first session: the application gets an error then. mu is
// held.
func (u *Use) countsBytesLocked() bool { return u.hadSession || !u.FailFast || u.isAbandoned }

// shutDown ends the use and wakes a caller that waits in Send. A suspended use stays as it is.
func (u *Use) shutDown() {
	u.mu.Lock()
	u.reportDiscardedLocked()
	u.mu.Unlock()
	if u.IsSuspended() {
		return
	}
	u.mu.Lock()
	if u.counters.mayHaveUnreportedLoss { // no next session will count this gap
		u.counters.countGap(0)
		u.Report(incident.Lost(incident.ToDevice, 0, "its session could not be resumed"))
	}
	u.isOver = true
	u.changed.Broadcast()
	u.mu.Unlock()
	u.close(session.CloseError{Code: session.CodeNormal}, session.ID{})
}

// SessionObserver is a Sink that learns of each new session. afterGap: bytes between the last session
// and this one are lost. It must not block.
type SessionObserver interface{ SessionBegins(afterGap bool) }

// LossObserver is a Sink that learns when at most n bytes for the device are lost. It must not block.
type LossObserver interface{ BytesLost(n uint64) }

// StatusObserver is a Sink that learns when the result of View may have changed. It must not block.
type StatusObserver interface{ StatusChanged() }

// observers are the optional methods of a use's Sink. None is nil, and no lock is held while one runs.
type observers struct {
	sessionBegins func(afterGap bool)
	bytesLost     func(n uint64)
	statusChanged func()
}

func observersOf(to link.Sink) observers {
	all := observers{func(bool) {}, func(uint64) {}, func() {}}
	if to, ok := to.(SessionObserver); ok {
		all.sessionBegins = to.SessionBegins
	}
	if to, ok := to.(LossObserver); ok {
		all.bytesLost = to.BytesLost
	}
	if to, ok := to.(StatusObserver); ok {
		all.statusChanged = to.StatusChanged
	}
	return all
}

func (o *Options) notifyChange() {
	if o.OnChange != nil {
		o.OnChange()
	}
}

func (o *Options) notifyEvent(e Event) {
	if o.OnEvent != nil && e.Kind != 0 {
		o.OnEvent(e)
	}
}
