package device

import (
	"context"

	"github.com/serialspan/serialspan/bridge/capture"
	"github.com/serialspan/serialspan/bridge/internal/slot"
	"github.com/serialspan/serialspan/bridge/session"
)

// takingReader is a Port that calls taking right before it takes bytes from the
// driver. taking must not wait for a lock.
type takingReader interface {
	ReadTaking(p []byte, taking func()) (int, error)
}

// pump reads the port until that fails. Bytes go to the leases that existed when the
// bytes were taken from the driver; a session that begins later does not get them.
// Without a lease they are dropped.
func (d *Device) pump(ctx context.Context, port slot.Port) error {
	select {
	case d.reading <- struct{}{}:
		defer func() { <-d.reading }()
	case <-ctx.Done():
		return context.Cause(ctx)
	}
	d.tellReopened()
	var users []*lease
	taking := func() { users = *d.users.Load() }
	read := func(p []byte) (int, error) {
		n, err := port.Read(p)
		taking()
		return n, err
	}
	if r, ok := port.(takingReader); ok {
		read = func(p []byte) (int, error) { return r.ReadTaking(p, taking) }
	}
	buf := make([]byte, session.MaxData) // what one DATA frame carries
	for {
		n, err := read(buf)
		if n > 0 {
			d.fromPort.Add(uint64(n))
			d.silence.noteBytes()
			d.history.add(capture.Event{Kind: capture.FromDevice, Data: buf[:n]})
			d.deliver(buf[:n], users)
			d.silence.delivered()
		}
		if err != nil {
			return err
		}
	}
}
