package attach_test

import (
	"fmt"
	"net"
	"slices"
	"testing"
	"time"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/bridge/internal/bridgetest"
	"github.com/serialspan/serialspan/mesh/identity"
)

var anyRFC2217Port = client.AttachmentSpec{Device: "lab", RFC2217: anyTCPPort.TCP}

// baudRequest returns what an RFC 2217 client sends to set a baud rate below 65,536.
func baudRequest(baud int) string {
	return "\xff\xfb\x2c\xff\xfa\x2c\x01\x00\x00" + string([]byte{byte(baud >> 8), byte(baud)}) + "\xff\xf0"
}

// slowSessions makes each session take 600 ms to begin, and lets the attachment learn the device's limit.
func (b *virtualFixture) slowSessions() {
	b.bridge.Set(func() {
		b.bridge.Serve = func(conn net.Conn) {
			time.Sleep(600 * time.Millisecond)
			_ = b.publisher.Serve(b.bridge.OwnerCtx, conn, identity.NodeID{1})
		}
	})
	b.probe(time.Second)
	time.Sleep(time.Second)
}

// script connects, sends text, closes, and pauses.
func (b *virtualFixture) script(text string, pause time.Duration) {
	conn := b.connect()
	b.write(conn, text, 0)
	_ = conn.Close()
	time.Sleep(pause)
}

// A script connects more often than sessions can begin. Its commands neither queue up nor get lost.
func TestClosedClientsShareASession(t *testing.T) {
	rule := lockRule
	rule.MaxStale = 2 * time.Second
	for greeting, spec := range map[string]client.AttachmentSpec{"": anyTCPPort, baudRequest(9600): anyRFC2217Port} {
		onVirtualFixtureWith(t, rule, spec, func(t *testing.T, b *virtualFixture) {
			b.slowSessions()
			var want string
			for i := range 80 {
				command := fmt.Sprintf("<%d>", i)
				want += command
				b.script(greeting+command, 250*time.Millisecond)
			}

			time.Sleep(2 * time.Second)
			if got := b.atDevice(); got != want {
				t.Errorf("2 s after the last command, the device has %q, want %q", got, want)
			}
		})
	}
}

// satellite gives the link to the owner a round trip of 660 ms, and lets the attachment learn that and the device's limit.
func (b *virtualFixture) satellite() {
	b.bridge.Set(func() {
		b.bridge.Serve = func(conn net.Conn) {
			near, far := net.Pipe()
			b.bridge.Running.Go(func() { bridgetest.CopyDelayed(near, conn, 330*time.Millisecond) })
			b.bridge.Running.Go(func() { bridgetest.CopyDelayed(conn, near, 330*time.Millisecond) })
			_ = b.publisher.Serve(b.bridge.OwnerCtx, far, identity.NodeID{1})
		}
	})
	b.probe(3 * time.Second)
	time.Sleep(3 * time.Second)
}

// The second of two connections waits for two round trips, which is longer than max_stale but within the allowance.
func TestTwoClientsInARowOnASlowLink(t *testing.T) {
	for greeting, spec := range map[string]client.AttachmentSpec{"": anyTCPPort, baudRequest(9600): anyRFC2217Port} {
		onVirtualFixtureWith(t, lockRule, spec, func(t *testing.T, b *virtualFixture) {
			b.satellite()
			b.script(greeting+"on,", 100*time.Millisecond)
			b.script(greeting+"off", 0)
			b.wantDelivery("on,off", 0)
		})
	}
}

// Each client in a shared session gets its own line settings, as it would in a session of its own.
func TestClosedClientsKeepTheirSettings(t *testing.T) {
	spec := anyRFC2217Port
	if err := spec.Line.UnmarshalText([]byte("4800n81")); err != nil {
		t.Fatal(err)
	}
	onVirtualFixtureWith(t, lockRule, spec, func(t *testing.T, b *virtualFixture) {
		b.slowSessions()
		port := virtualStick{b.bridge}.port()
		before := len(port.Settings())
		for _, text := range []string{baudRequest(1200) + "a", baudRequest(2400) + "b", "c", baudRequest(300) + "d"} {
			b.script(text, 0)
		}
		time.Sleep(3 * time.Second)

		var bauds []uint32
		for _, s := range port.Settings()[before:] {
			bauds = append(bauds, s.Baud)
		}
		if want := []uint32{1200, 4800, 2400, 4800, 300}; !slices.Equal(bauds, want) {
			t.Errorf("the baud rates were %v, want %v", bauds, want)
		}
	})
}

// A command does not age while the device is busy with the upload of an earlier connection.
func TestCommandBehindEarlierUpload(t *testing.T) {
	onVirtualFixtureWith(t, lockRule, anyTCPPort, func(t *testing.T, b *virtualFixture) {
		upload := string(bridgetest.Noise(1, 200_000))
		b.script(upload, 100*time.Millisecond)
		b.script("unlock", 0)

		var got string
		for range 100 {
			time.Sleep(100 * time.Millisecond)
			got += b.atDevice()
		}
		if got != upload+"unlock" {
			t.Errorf("the device got %d bytes, want the upload of %d and the command", len(got), len(upload))
		}
	})
}

// As on a TCP port, a request is dropped only if its client has waited long enough to have timed out.
func TestNextRFC2217ClientAfterOutage(t *testing.T) {
	for waits, want := range map[time.Duration]string{3 * time.Second: "b", time.Second: "ab"} {
		onVirtualFixture(t, anyRFC2217Port, func(t *testing.T, b *virtualFixture) {
			b.probe(time.Second)
			b.beginOutage()
			first := b.connect()
			b.write(first, "a", waits)
			_ = first.Close()
			time.Sleep(300 * time.Millisecond)

			second := b.connectForLong()
			defer second.Close()
			b.write(second, "b", 8*time.Second)
			b.endOutage()

			b.wantDelivery(want, len("ab")-len(want))
		})
	}
}
