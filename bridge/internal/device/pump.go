package device

import (
	"context"
	"time"

	"github.com/serialspan/serialspan/bridge/capture"
	"github.com/serialspan/serialspan/bridge/internal/incident"
	"github.com/serialspan/serialspan/bridge/internal/slot"
	"github.com/serialspan/serialspan/bridge/session"
)

// pump reads the port, and gives the bytes to the roles of the leases.
type pump struct {
	*core
	bus *bus
	// reading is held by the goroutine that reads the port. So the reader of a lost port
	// delivers its last bytes before the reader of the next port begins.
	reading chan struct{}
}

func newPump(c *core, b *bus) *pump { return &pump{core: c, bus: b, reading: make(chan struct{}, 1)} }

// run reads the port until that fails. Bytes go to the leases that existed when the
// bytes were taken from the driver; a session that begins later does not get them.
// Without a lease they are dropped.
func (m *pump) run(ctx context.Context, port slot.Port) error {
	select {
	case m.reading <- struct{}{}:
		defer func() { <-m.reading }()
	case <-ctx.Done():
		return context.Cause(ctx)
	}
	m.notifyReopened()
	if m.spec().isModbus() {
		m.bus.step(func(time.Duration) {}) // ends a request of the last connection, and begins connect_pause
	}
	var recipients []*lease
	snapshotLeases := func() { recipients = m.leases.all() }
	read := func(p []byte) (int, error) {
		n, err := port.Read(p)
		snapshotLeases()
		return n, err
	}
	if r, ok := port.(hookedReader); ok {
		read = func(p []byte) (int, error) { return r.ReadTaking(p, snapshotLeases) }
	}
	buf := make([]byte, session.MaxData) // what one DATA frame carries
	for {
		n, err := read(buf)
		if n > 0 {
			total := m.fromPort.Add(uint64(n))
			m.silence.noteBytes()
			m.zigbeeRun.checkRestart(buf[:n])
			m.history.Add(capture.Event{Kind: capture.FromDevice, Data: buf[:n]})
			for _, l := range recipients {
				l.deliver(buf[:n], total)
			}
			if m.spec().isModbus() {
				m.bus.receive(buf[:n]) // after the monitors have the bytes
			}
			m.silence.delivered()
		}
		if err != nil {
			return err
		}
	}
}

// notifyReopened tells the consumers whose sessions outlived a lost port that it is back, and that
// an unknown number of bytes from the device is missing. run calls it before it reads.
func (m *pump) notifyReopened() {
	opens := m.opens.Load()
	leases := m.leases.all()
	shared := m.spec().isShared()
	isGap := !m.spec().isModbusServer() // a server sends only answers, and each request is counted
	if opens > 1 {
		if isGap {
			m.history.Add(capture.Event{Kind: capture.Gap, Direction: capture.FromDevice, Unknown: true})
		}
		m.history.Add(capture.Event{Kind: capture.Port, Open: true})
	}
	for _, l := range leases {
		if l.opens.Load() == opens {
			continue
		}
		mayBlock := !l.readOnly && !shared
		if mayBlock {
			_ = l.link.AwaitRoom(context.Background(), session.KindGap) // fails only if the session has just ended
		}
		if isGap {
			l.report(incident.Lost(incident.FromDevice, 0, ""))
			l.notifyLoss(session.Control{Kind: session.KindGap, Unknown: true})
			m.log.Warn("device is back, its session continues", "session", l.link.ID, "node", l.peer, "unknown", true)
		}
		l.opens.Store(opens)
		back := session.Control{Kind: session.KindPort, Bits: session.PortOpen}
		if mayBlock {
			_ = l.link.Control(back)
		} else {
			l.link.OfferControl(back)
		}
	}
}
