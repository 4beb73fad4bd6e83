package streamport

import (
	"context"
	"net"
	"sync"
	"testing"
	"testing/synctest"

	"github.com/serialspan/serialspan/bridge/internal/protocol/rfc2217"
	"github.com/serialspan/serialspan/bridge/line"
	"github.com/serialspan/serialspan/bridge/session"
)

// If a client stops reading, Apply blocks instead of queuing modem line notifications without limit.
func TestRFC2217ClientThatDoesNotRead(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		conn, far := net.Pipe()
		defer func() { _ = far.Close() }()
		c := &rfcClient{conn: conn, machine: rfc2217.New(rfc2217.Config{})}
		c.changed = sync.NewCond(&c.mu)
		c.machine.Next([]byte{255, 253, 44}) // IAC DO COM-PORT-OPTION

		ctx, cancel := context.WithCancel(t.Context())
		told := make(chan int, 1)
		go func() {
			n := 0
			for on := line.ModemLines(0); ctx.Err() == nil && n < 1e6; on ^= line.CTS {
				c.Apply(ctx, session.Control{Kind: session.KindModem, Bits: uint64(on)})
				n++
			}
			told <- n
		}()

		synctest.Wait()
		c.mu.Lock()
		waiting := len(c.responses)
		c.mu.Unlock()
		cancel()
		if n := <-told; n == 1e6 || waiting < rfcMaxResponses || waiting > rfcMaxResponses+100 {
			t.Errorf("applied %d changes and queued %d bytes, want Apply to block at about %d bytes", n, waiting, rfcMaxResponses)
		}
	})
}
