package homeassistant

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"slices"
	"time"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/bridge/esphome"
	"github.com/serialspan/serialspan/bridge/internal/chans"
	"github.com/serialspan/serialspan/bridge/internal/incident"
	"github.com/serialspan/serialspan/bridge/internal/protocol/zigbee/ash"
	"github.com/serialspan/serialspan/bridge/internal/protocol/zwave"
	"github.com/serialspan/serialspan/bridge/internal/stream/age"
	"github.com/serialspan/serialspan/bridge/internal/uart"
	"github.com/serialspan/serialspan/bridge/line"
	"github.com/serialspan/serialspan/bridge/session"
	"github.com/serialspan/serialspan/bridge/use"
)

const (
	// requestTimeout is how long a request may take. Clients give up after 10 s.
	requestTimeout = 8 * time.Second
	// finishTimeout is how long the last bytes of a client may take to reach the device.
	finishTimeout = 3 * time.Second
)

var (
	errTimeout    = errors.New("the device did not respond in time")
	errTenureOver = errors.New("the client no longer holds the device")
)

// tenure is the period in which one client holds the device. It is also the Sink of its sessions. A tenure
// without a client carries the agent's own frames to a Z-Wave stick.
type tenure struct {
	device *device
	client *clientConn // nil if the tenure is the agent's own
	line   line.Settings
	pieces zwave.Pieces // splits the bytes of a Z-Wave stick into frames
	preset bool         // the first request sets outputs that were requested, and confirmed, before the open

	// Guarded by device.mu.
	use            *use.Use    // the current use; nil before the first
	cancel         func(error) // ends use; nil until use is started
	useErr         error       // why use has ended; nil while it is running
	opening        bool        // the client is still waiting for the response to its open
	queue          []request
	queuedBytes    int  // bytes of data in queue
	over           bool // the client has closed the device
	deadlinePassed bool // the write deadline has passed
	lastAck        byte // the last ACK, NAK or CAN from a Z-Wave stick; 0 if there was none

	tap *ash.Tap // nil unless the client has asked for protocol mode; guarded by device.mu
}

// request is a client's request, with the earliest time at which the client can have sent it.
type request struct {
	esphome.Request
	written age.Stamp
}

func (d *device) beginTenureLocked(ctx context.Context, v *clientConn, open esphome.Request) {
	t := &tenure{device: d, client: v, line: open.Line, opening: true}
	if open.Mask != 0 { // the client set outputs before its open
		t.preset = true
		t.queue = []request{{Request: esphome.Request{Kind: esphome.KindOutputs, Mask: open.Mask, Outputs: open.Outputs}}}
	}
	d.tenure = t
	d.workers.Go(func() { t.run(ctx) })
}

// endTenureLocked ends the tenure of the client that holds the device. mu is held.
func (d *device) endTenureLocked() {
	if t := d.tenure; t != nil {
		d.tenure = nil
		t.over = true
		if t.opening && t.cancel != nil {
			t.cancel(use.ErrLocalClosed)
		} else if t.cancel != nil {
			time.AfterFunc(finishTimeout, func() { t.cancel(use.ErrLocalClosed) })
		}
		d.changed.Broadcast()
	}
}

// addLocked queues a request of the client that holds the device.
func (t *tenure) addLocked(r request) {
	t.queue = append(t.queue, r)
	t.queuedBytes += len(r.Data)
}

// run serves the client until the client closes the device, the owner refuses access, or a Zigbee
// stick or an RFXtrx restarts.
func (t *tenure) run(ctx context.Context) {
	d := t.device
	u, err := t.open(ctx)
	if err != nil {
		d.refuse(t, err)
		return
	}
	defer func() { <-d.inUse }()

	_, can := u.Lines.Port()
	d.mu.Lock()
	if slices.Contains(can, session.CapabilityModem) {
		d.api.AddOutputs(line.ModemOutputs)
	}
	t.opening = false
	d.openError = nil
	if d.tenure == t {
		d.api.Answer(esphome.KindOpen, esphome.StatusDone, "")
		d.flushLocked()
	}
	d.mu.Unlock()

	for {
		r, err := t.next()
		switch {
		case err == errTenureOver || ctx.Err() != nil:
			u.Finish(finishTimeout, nil)
			return
		case errors.Is(err, session.CodeRefused), errors.Is(err, session.CodeRemoved):
			d.log.Warn("client disconnected: this host is no longer allowed to use the device", "address", t.client.RemoteAddr().String(), "err", err)
			t.disconnect()
			return
		case errors.Is(err, use.ErrStickRestarted):
			d.log.Info("client disconnected to make it reinitialise its stick", "address", t.client.RemoteAddr().String())
			t.disconnect()
			return
		case err != nil:
			d.log.Info("device is still unreachable; its client stays connected; retrying", "err", err)
			u = t.startUse(ctx, u.Lines.Status()) // the client does not notice the new use
		default:
			t.execute(ctx, u, r)
		}
	}
}

// disconnect closes the client's connection, which ends the tenure.
func (t *tenure) disconnect() {
	t.device.mu.Lock()
	defer t.device.mu.Unlock()
	t.client.closeLocked()
}

// open waits for the device, and returns a use that has a session. On success, the caller holds
// device.inUse. If a client's Z-Wave stick is merely unreachable, open returns a use without a session,
// which keeps trying.
func (t *tenure) open(ctx context.Context) (*use.Use, error) {
	d := t.device
	timeout := time.NewTimer(requestTimeout)
	defer timeout.Stop()
	select {
	case d.inUse <- struct{}{}:
	case <-timeout.C:
		return nil, errTimeout
	case <-ctx.Done():
		return nil, ctx.Err()
	}

	u := t.startUse(ctx, uart.Status{})
	ready := make(chan error, 1)
	d.workers.Go(func() { ready <- u.Await() })
	var err error
	select {
	case err = <-ready:
	case <-timeout.C:
		if d.isZWave && t.client != nil {
			u.NoteUnreachable(requestTimeout)
			return u, nil
		}
		err = errTimeout
		if failure := u.View().Failure; failure != nil {
			err = fmt.Errorf("%w: %w", errTimeout, failure)
		}
		u.Cancel(err)
	}
	if err == nil {
		return u, nil
	}

	u.Wait()
	<-d.inUse
	d.mu.Lock()
	defer d.mu.Unlock()
	return nil, t.useErr
}

var _ use.StatusObserver = (*tenure)(nil)

// StatusChanged cancels an open that the device's owner has refused. After other failures, the use
// retries.
func (t *tenure) StatusChanged() {
	d := t.device
	d.mu.Lock()
	u, opening := t.use, t.opening
	d.mu.Unlock()
	if !opening {
		return
	}
	why, ok := errors.AsType[*session.CloseError](u.View().Failure)
	if !ok {
		return
	}
	if isInUse(why) || (!d.isZWave && errors.Is(why, session.CodeGone)) {
		u.Cancel(why)
	}
}

// startUse starts a new use, with the modem outputs that the client had set in the previous one.
func (t *tenure) startUse(ctx context.Context, before uart.Status) *use.Use {
	d := t.device
	o := use.Options{Device: d.offer.Device, Kind: string(client.KindESPHome), OnEvent: t.noteEvent, Driven: before.Driven, On: before.On, Previous: t.use}
	o.Clock = d.clock
	switch {
	case !d.isZWave:
		o.Line = t.line.String()
		if d.offer.Assist == session.AssistZigbee {
			o.Assist = session.AssistZigbee
		}
	case t.client == nil:
		o.Assist = session.AssistStick // sendAgentFrame needs the stick's own acknowledgements
	default:
		o.Assist = d.offer.Assist
	}

	config := d.config.Use
	if t.client != nil && d.config.Observe != nil {
		config = d.config.Observe(o.Device, config)
	}
	u := use.New(&config, d.log, t, d.memory, o)
	if o.Assist == session.AssistZigbee && t.use != nil { // the client continues with the frame numbers of the previous use
		u.Replace(session.ID{})
	}

	d.mu.Lock()
	t.use = u
	t.cancel = nil
	t.useErr = nil
	d.mu.Unlock()

	u.Start(ctx, &d.workers, func(err error) {
		d.mu.Lock()
		defer d.mu.Unlock()
		if t.use == u {
			t.useErr = err
			d.changed.Broadcast()
		}
	})

	d.mu.Lock()
	defer d.mu.Unlock()
	t.cancel = u.Cancel
	if t.over {
		u.Cancel(use.ErrLocalClosed)
	}
	return u
}

// next waits for a request. The error is errTenureOver if the tenure is over, and otherwise says why the
// use has ended.
func (t *tenure) next() (request, error) {
	d := t.device
	d.mu.Lock()
	defer d.mu.Unlock()
	for len(t.queue) == 0 && !t.over && t.useErr == nil {
		d.changed.Wait()
	}
	switch {
	case t.useErr != nil && !t.over:
		return request{}, t.useErr
	case len(t.queue) == 0 || t.useErr != nil:
		return request{}, errTenureOver
	}
	r := t.queue[0]
	t.queue = t.queue[1:]
	t.queuedBytes -= len(r.Data)
	d.changed.Broadcast()
	return r, nil
}

// execute executes a request. It blocks while the device accepts no bytes.
func (t *tenure) execute(ctx context.Context, u *use.Use, r request) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()

	var err error
	status := esphome.StatusDone
	switch r.Kind {
	case esphome.KindData:
		if unsent, _ := u.SendStamped(r.Data, r.written); unsent > 0 { // the use is over, and next returns the error
			u.Report(incident.Lost(incident.ToDevice, uint64(unsent), "its session had ended"))
		}
		return
	case esphome.KindLine:
		err = u.Lines.Do(ctx, uart.SetLine(r.Line))
	case esphome.KindOutputs:
		err = u.Lines.DoStamped(ctx, uart.Drive(r.Mask, r.Outputs), r.written)
		if errors.Is(err, line.ErrNoSignals) && t.device.ignoresMissingLines() {
			status, err = esphome.StatusAssumed, nil
		}
	case esphome.KindFlush:
		status = esphome.StatusAssumed // some drivers cannot tell when their chip has sent the bytes
		err = u.Lines.Do(ctx, uart.Drain())
	}

	d := t.device
	d.mu.Lock()
	defer d.mu.Unlock()
	text := ""
	switch {
	case errors.Is(err, context.DeadlineExceeded):
		status = esphome.StatusTimeout
		text = errTimeout.Error()
	case err != nil:
		status = esphome.StatusFailed
		text = err.Error()
	}

	if r.Kind == esphome.KindLine && status == esphome.StatusDone {
		t.line = r.Line
	}
	if d.tenure == t && !t.preset {
		d.api.Answer(r.Kind, status, text)
		d.flushLocked()
	}
	t.preset = false
}

// refuse tells a client why it cannot have the device.
//
// The status is always "in use", and only the text has the cause. A real ESPHome refuses to open its
// port with no other status. serialx raises an OSError only for that one, and Home Assistant's DSMR
// integration gives up for good after any other exception.
//
// Z-Wave JS ignores the status and would wait forever. So the client of a Z-Wave stick is also
// disconnected, and reconnects by itself.
func (d *device) refuse(t *tenure, why error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.tenure != t {
		return // the client has closed the device
	}
	d.tenure = nil
	d.openError = why

	text := why.Error()
	if closed, ok := errors.AsType[*session.CloseError](why); ok && isInUse(closed) {
		text = fmt.Sprintf("in use: %s", cmp.Or(closed.Text, closed.Error()))
	}

	d.log.Info("client could not open the device", "client", t.client.client.Name(), "address", t.client.RemoteAddr().String(), "err", text)
	d.api.Answer(esphome.KindOpen, esphome.StatusInUse, text)
	d.flushLocked()
	if d.isZWave {
		t.client.ending = true
	}
	d.changed.Broadcast()
}

// isInUse reports whether the owner has refused the session because another consumer holds the device.
func isInUse(why *session.CloseError) bool {
	return errors.Is(why, session.CodeBusy) || errors.Is(why, session.CodeOccupied) || errors.Is(why, session.CodeKicked) || errors.Is(why, session.CodeFull)
}

// deliverLocked passes the device's bytes to the client. mu is held.
func (t *tenure) deliverLocked(p []byte) {
	d := t.device
	if t.tap != nil {
		t.deliverTappedLocked(p)
		return
	}
	if !d.isZWave {
		d.api.Data(p)
		return
	}

	for _, piece := range t.pieces.Cut(p) {
		if len(piece) == 1 {
			t.lastAck = piece[0]
		}
		if home, ok := zwave.Home(piece); ok && (home != d.homeID || !d.hasHomeID) {
			d.homeID = home
			d.hasHomeID = true
			d.updateHiddenLocked()
			d.api.SetHome(home)
			chans.Signal(d.announcementsChanged)
		}
		if d.tenure == t {
			d.api.Data(piece)
		}
	}
}

// isFull reports whether the client reads too slowly. mu is held.
func (t *tenure) isFull() bool { return t.client != nil && len(t.client.out) > maxOutput }

// TryWrite writes all of p or nothing.
func (t *tenure) TryWrite(p []byte) (int, error) {
	d := t.device
	d.mu.Lock()
	defer d.mu.Unlock()
	switch {
	case t.over:
		return 0, net.ErrClosed
	case t.isFull():
		return 0, nil
	}
	t.deliverLocked(p)
	d.flushLocked()
	return len(p), nil
}

// Write waits until the client has read enough.
func (t *tenure) Write(p []byte) (int, error) {
	d := t.device
	d.mu.Lock()
	for t.isFull() && !t.over && !t.deadlinePassed {
		d.changed.Wait()
	}
	late := t.deadlinePassed && t.isFull()
	d.mu.Unlock()
	if late {
		return 0, os.ErrDeadlineExceeded
	}
	return t.TryWrite(p)
}

// SetWriteDeadline treats any time other than zero as already expired, so a blocked Write fails
// immediately. Package link needs no other deadlines.
func (t *tenure) SetWriteDeadline(at time.Time) error {
	t.device.mu.Lock()
	defer t.device.mu.Unlock()
	t.deadlinePassed = !at.IsZero()
	t.device.changed.Broadcast()
	return nil
}

// Apply does nothing: ESPHome has no messages for gaps, and noteEvent handles the other controls.
func (t *tenure) Apply(context.Context, session.Control) {}

// noteEvent tells the ESPHome server when the device's settings or outputs may differ from those that
// the server has recorded.
func (t *tenure) noteEvent(e use.Event) {
	d := t.device
	d.mu.Lock()
	defer d.mu.Unlock()
	switch {
	case e.Kind == uart.Refused, e.Kind == uart.LineChanged:
		d.api.DoubtLine()
	case e.Kind == uart.ModemReported && d.tenure == t && e.Status.Known&line.ModemOutputs == line.ModemOutputs:
		d.api.SetOutputs(e.Status.Reported)
	}
}

// Purge does nothing, because the device's bytes are passed to the client immediately.
func (t *tenure) Purge(uint64) {}
