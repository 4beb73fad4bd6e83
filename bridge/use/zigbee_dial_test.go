package use_test

import (
	"errors"
	"io"
	"testing"
	"testing/synctest"
	"time"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/bridge/session"
	"github.com/serialspan/serialspan/bridge/use"
)

// A program uses the Zigbee assist through client.Dial. A quick restart of the owner loses nothing. A slow one loses
// reports, which the assist only finds out later. The connection must then fail with ErrGap.
func TestZigbeeLateGapEndsDial(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		z := newZigbeeFixture(t, session.AssistZigbee, "ezsp", "")
		z.stop(use.ErrLocalClosed)
		z.use.Wait()
		z.use = nil
		z.isIdle = true

		conn, err := z.fixture.Consumer(1, session.DefaultHold).Client.Dial(t.Context(), "garage-zigbee", client.PortOptions{Assist: z.assist})
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
		z.fixture.Running.Go(func() { _, _ = io.Copy(&z.inbox, conn) })

		run := func() (err error) {
			for range 10 * time.Second / zigbeeTick {
				_, err = conn.Write(z.program.out)
				z.program.out = nil
				z.run(zigbeeTick)
			}
			return err
		}

		_ = run() // any error would be returned again below
		z.restartOwner(false)
		if err := run(); err != nil {
			t.Fatalf("Write after a quick restart: got %v, want no error", err)
		}

		z.cut(func() {
			z.restartOwner(false)
			_ = run()
		})
		if err := run(); !errors.Is(err, client.ErrGap) {
			t.Errorf("Write after a slow restart: got %v, want ErrGap", err)
		}
	})
}
