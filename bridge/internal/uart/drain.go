package uart

import (
	"context"

	"github.com/serialspan/serialspan/bridge/session"
)

// Drain waits until the device's driver has sent all bytes so far. Its error says that ctx or the
// session has ended.
func (t *UART) Drain(ctx context.Context) error {
	u := t.current()
	if u == nil {
		return nil
	}
	c := session.Control{Kind: session.KindMark}
	if t.HasSignals() {
		c = modemControl(0, 0) // the owner empties the driver before it sets modem lines, even none
	}
	err := u.Ask(ctx, c)
	t.mu.Lock()
	defer t.mu.Unlock()
	t.unconfirmed = nil
	return err
}
