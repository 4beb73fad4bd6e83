// Package nodeids keeps a Z-Wave stick at the 16-bit node IDs that its program has chosen, although the stick forgets
// them when it loses power. It runs a zwave.NodeIDs between the program, or its assist, and a use.
//
// The setting is repeated only if the stick has confirmed it to a program on the same attachment, and at most four times. The
// attachment remembers it across a reopen and a clean restart, and forgets it when:
//
//   - the stick confirms 8 bits, accepts a reset, or announces a restart;
//   - a program starts: its first byte is a NAK, and it has received nothing yet. If the setting was already repeated by then, a
//     program that knows only 8 bits needs one more replug;
//   - the program starts the bootloader, or either side sends data that is not Z-Wave;
//   - the port has been closed for a minute.
//
// A Keeper has one timer.
package nodeids

import (
	"bytes"
	"cmp"
	"sync"
	"sync/atomic"
	"time"

	"github.com/serialspan/serialspan/bridge/internal/chans"
	"github.com/serialspan/serialspan/bridge/internal/incident"
	"github.com/serialspan/serialspan/bridge/internal/kinds"
	"github.com/serialspan/serialspan/bridge/internal/protocol/zwave"
	"github.com/serialspan/serialspan/bridge/internal/stream/age"
	"github.com/serialspan/serialspan/bridge/internal/stream/link"
	"github.com/serialspan/serialspan/bridge/session"
)

// maxHeldAfterClose is how long the frames of a closed program wait for the stick's response. It allows for opening a
// session. The next program has to wait as long.
const maxHeldAfterClose = 3 * time.Second

// Port is the use as a Keeper sees it.
type Port interface {
	// Link returns the link of the present session, or of the next one. OpenLink fails instead if the use has ended.
	Link() *link.Consumer
	OpenLink() (*link.Consumer, error)
	// SendNow passes bytes to that link. It may block.
	SendNow(p []byte, ageLimit time.Duration, written age.Stamp) (unsent int, err error)
	// IsInLongWait reports whether SendNow discards all bytes.
	IsInLongWait() bool
	// IsInOutage reports whether the stick or its host is known to be unavailable.
	IsInOutage() bool
	// CountStale counts and reports bytes that were dropped.
	CountStale(n uint64, why string)
	Report(incident.Incident)
}

// Config holds the arguments of New. The first three fields are required.
type Config struct {
	Port      Port       // the use
	Clock     *age.Clock // the clock of the program's stamps
	Memory    *Memory    // that of the attachment
	ReadOnly  bool       // the use cannot write to the stick
	HasAssist bool       // the use asks for session.AssistBoth
}

// Keeper repeats the setting for one use. It is safe for concurrent use.
//
//	program or assist ── Send ──▶ held frames ──▶ link
//	                  ◀─ Write ── all but the replies to our frame ◀── link
//
// The link cannot put our frame before the bytes that it already has. So the program's frames wait here whenever
// the use has no session or the stick is unplugged. Like the link's bytes, they are lost when a session ends.
type Keeper struct {
	config   Config
	began    time.Time
	isOff    atomic.Bool // the device is not a Z-Wave stick, or the use cannot write to it
	program  programStart
	released chan struct{} // signals that held frames have left the queue; capacity 1

	// sending keeps the bytes for the link in order. Lock it before mu. Neither is locked with a lock of the use.
	// It is a channel of capacity 1, because a write can block with it, and a wait for a mutex would stop virtual time.
	sending chan struct{}

	mu          sync.Mutex
	machine     zwave.NodeIDs
	held        heldWrites
	isReleasing bool // frames are on their way from held to the link
	hasStream   bool
	isAway      bool        // the owner has reported the stick missing, and has not reported its return
	isShared    bool        // other programs write to the stick, and would receive the replies to our frame
	isStopped   bool        // the use has ended or is suspended
	timer       *time.Timer // calls tick; nil until it is needed
}

// Saved is the state of the Keeper of a suspended use.
type Saved struct {
	Machine zwave.NodeIDsState
	IsAway  bool // the owner does not report this again when the session resumes
}

// New returns the Keeper of a use that has not started yet.
func New(c Config) *Keeper {
	k := &Keeper{config: c, began: time.Now(), released: make(chan struct{}, 1)}
	k.sending = make(chan struct{}, 1)
	k.machine = zwave.NewNodeIDs(zwave.NodeIDsState{IsWide: k.config.Memory.KeptFor() > 0, IsDue: true})
	k.machine.HasHost = k.config.HasAssist
	k.isOff.Store(k.config.ReadOnly)
	return k
}

func (k *Keeper) now() time.Duration { return time.Since(k.began) }

// Start is called when the use starts. After stop has returned, the keeper sends nothing of its own.
func (k *Keeper) Start() (stop func()) {
	leave := k.config.Memory.enter()
	k.update(func() {}) // a resumed use may know more than the memory

	return func() {
		k.update(func() { k.isStopped = true })
		k.tick() // waits for a running tick, and empties the queue
		leave()
	}
}

// update calls change with mu held, and then schedules what has become due. It does not block.
func (k *Keeper) update(change func()) {
	k.mu.Lock()
	defer k.mu.Unlock()
	change()
	if k.isStopped {
		k.setTimerLocked(0, false)
		return
	}

	if k.isShared || k.isOff.Load() {
		k.machine.Forget()
	}
	k.config.Memory.set(k.machine.State().IsWide)

	if k.held.bytes > 0 && !k.machine.IsHolding() {
		k.setTimerLocked(0, true)
	} else {
		k.setTimerLocked(k.machine.Deadline())
	}
}

func (k *Keeper) setTimerLocked(at time.Duration, isDue bool) {
	switch {
	case isDue && k.timer == nil:
		k.timer = time.AfterFunc(at-k.now(), k.tick)
	case isDue:
		k.timer.Reset(at - k.now())
	case k.timer != nil:
		k.timer.Stop()
	}
}

// Found is called with the device's kind after each lookup.
func (k *Keeper) Found(kind string) {
	isZWave := kinds.Of(kind).IsZWave || k.config.HasAssist
	k.update(func() { k.isOff.Store(!isZWave || k.config.ReadOnly) })
}

// Accepted is called for each ACCEPT, before the link gets its stream.
func (k *Keeper) Accepted(a session.Accept) {
	k.update(func() {
		k.isShared = a.IsShared
		k.isAway = k.isAway && a.Resumed // an owner accepts a new session only for a stick that it has
		k.machine.HasHost = a.Assist == session.AssistBoth
	})
}

// NoteStream is called when the use gets a stream, and when it loses one.
func (k *Keeper) NoteStream(hasStream bool) {
	k.update(func() {
		k.hasStream = hasStream
		k.setReachLocked()
	})
}

func (k *Keeper) setReachLocked() {
	reach := zwave.Cut
	if k.hasStream && !k.isAway {
		reach = zwave.Near
	}
	k.machine.SetReach(k.now(), reach)
}

// Apply handles a control from the owner, in order with the surrounding bytes.
func (k *Keeper) Apply(c session.Control) {
	switch c.Kind {
	case session.KindGap:
		k.update(k.machine.Missed)
	case session.KindPort:
		k.update(func() {
			k.isAway = c.Bits == session.PortAway
			k.machine.Lost()
			k.setReachLocked()
		})
	}
}

// SessionEnds is called before the link is replaced, so that no frame enters the next link before ours.
func (k *Keeper) SessionEnds() {
	k.update(func() {
		k.hasStream = false
		k.machine.Lost()
	})
}

// Purge drops the held frames, and returns their size.
func (k *Keeper) Purge() (n int) {
	k.update(func() { n = k.held.drain().bytes })
	chans.Signal(k.released)
	return n
}

// Drop drops the held frames, and reports them as lost.
func (k *Keeper) Drop() { k.countLost(k.Purge()) }

// countLost counts and reports n dropped bytes. n may be 0.
func (k *Keeper) countLost(n int) {
	if n > 0 {
		k.config.Port.CountStale(uint64(n), "they were waiting for the stick to return")
	}
}

// NoteWrite is called with each write of the program, before an assist gets it. A program that starts makes its own
// choice of node IDs, and may know only 8 bits. Our frame does not wait for that write, which may never come.
func (k *Keeper) NoteWrite(p []byte) {
	if k.program.isAnnouncedBy(p) {
		k.update(k.machine.Forget)
	}
}

// NoteReceived must be called before p is passed to the program.
func (k *Keeper) NoteReceived(p []byte) { k.program.noteReceived(p) }

// Send is Port.SendNow, except that it holds frames back until the stick has the setting.
func (k *Keeper) Send(p []byte, ageLimit time.Duration, written age.Stamp) (unsent int, err error) {
	port := k.config.Port
	if k.isOff.Load() || port.IsInLongWait() {
		return port.SendNow(p, ageLimit, written)
	}
	if _, err := port.OpenLink(); err != nil {
		return len(p), err
	}

	k.sending <- struct{}{}
	defer func() { <-k.sending }()
	overflow := 0
	k.update(func() {
		var held []byte
		p, held = k.machine.FromProgram(k.now(), p)
		overflow = k.held.add(heldWrite{held, ageLimit, written, k.config.Clock.Now()})
	})
	k.countLost(overflow)

	k.release()
	return port.SendNow(p, ageLimit, written)
}

// tick sends what is due.
func (k *Keeper) tick() {
	k.sending <- struct{}{}
	defer func() { <-k.sending }()

	l := k.config.Port.Link() // if this session ends meanwhile, our frame must not enter the next one
	var frame []byte
	var outcome zwave.Outcome
	k.update(func() {
		if !k.isStopped {
			frame = k.machine.Tick(k.now())
			outcome = k.machine.Outcome()
		}
	})
	if len(frame) > 0 {
		l.OfferLasting(frame) // if the link has no room, the next exchange tries again
	}

	k.release()
	k.report(outcome)
}

// release sends the held frames, unless they must wait longer. A stopped keeper drops such frames, because the next
// process would send them before its own frame. The caller holds sending.
func (k *Keeper) release() {
	var ready, lost heldWrites
	k.update(func() {
		if !k.machine.IsHolding() {
			ready = k.held.drain()
		} else if k.isStopped {
			lost = k.held.drain()
		}
		k.isReleasing = ready.bytes > 0
	})
	if ready.bytes+lost.bytes == 0 {
		return
	}

	for _, w := range ready.writes {
		unsent, _ := k.config.Port.SendNow(w.data, w.ageLimit, w.stamp())
		lost.bytes += unsent
	}
	k.countLost(lost.bytes)

	k.update(func() { k.isReleasing = false })
	chans.Signal(k.released)
}

func (k *Keeper) report(outcome zwave.Outcome) {
	switch outcome {
	case zwave.Confirmed:
		k.config.Port.Report(incident.Incident{Kind: incident.Assist, Text: "was set to 16-bit node IDs again for {program}, in case it had lost power"})
	case zwave.Unconfirmed:
		text := "did not confirm 16-bit node IDs, so {program} may ignore its reports; restart that program"
		k.config.Port.Report(incident.Incident{Kind: incident.Assist, Wrong: true, Text: text})
	}
}

// filter returns the bytes from the stick that are meant for the program.
func (k *Keeper) filter(p []byte) (forward []byte) {
	k.update(func() { forward = k.machine.FromStick(k.now(), p) })
	return forward
}

// TryWrite passes p to a Sink's TryWrite, which could not report a different number of bytes. So it writes nothing
// while bytes may have to be removed.
func (k *Keeper) TryWrite(p []byte, to func([]byte) (int, error)) (int, error) {
	if k.isOff.Load() {
		return to(p)
	}

	k.mu.Lock()
	isTransparent := k.machine.IsTransparent()
	k.mu.Unlock()
	if !isTransparent {
		return 0, nil
	}

	n, err := to(p)
	k.filter(p[:n])
	return n, err
}

// Write passes p to a Sink's Write, without the replies to our frame.
func (k *Keeper) Write(p []byte, to func([]byte) (int, error)) (n int, err error) {
	if k.isOff.Load() {
		return to(p)
	}

	forward := k.filter(p)
	if bytes.Equal(forward, p) {
		return to(p)
	}
	if len(forward) > 0 {
		_, err = to(forward) // after an error, the stick gets no ACK, and repeats its frame
	}
	return len(p), err
}

// Finish gives the held frames of a closed program a short time to enter the link, and then drops them. In an
// outage it does not wait.
func (k *Keeper) Finish(limit time.Duration) {
	if !k.hasHeld() {
		return
	}
	defer k.Drop()

	timeout := time.NewTimer(min(limit, maxHeldAfterClose))
	defer timeout.Stop()
	for k.hasHeld() && !k.config.Port.IsInOutage() {
		select {
		case <-k.released:
		case <-timeout.C:
			return
		}
	}
}

func (k *Keeper) hasHeld() bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.held.bytes > 0 || k.isReleasing
}

// Save returns the state for Restore, or nil if there is nothing to remember.
func (k *Keeper) Save() *Saved {
	k.mu.Lock()
	defer k.mu.Unlock()
	state := k.machine.State()
	if !state.IsWide && state.Asked == 0 {
		return nil
	}
	return &Saved{Machine: state, IsAway: k.isAway}
}

// Restore continues from the state of a suspended use. from may be nil. hasAssist replaces Config.HasAssist.
func (k *Keeper) Restore(from *Saved, hasAssist bool) {
	k.config.HasAssist = hasAssist
	from = cmp.Or(from, &Saved{})
	k.isAway = from.IsAway
	k.program.isPast.Store(true)
	k.machine = zwave.NewNodeIDs(from.Machine)
	k.machine.HasHost = k.config.HasAssist
}
