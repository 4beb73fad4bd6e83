package attach_test

import (
	"bytes"
	"testing"
	"testing/synctest"
	"time"

	"github.com/serialspan/serialspan/bridge/internal/bridgetest"
	"github.com/serialspan/serialspan/bridge/profile"
	"github.com/serialspan/serialspan/bridge/session"
)

// beginOutage makes the network silently drop all traffic.
func (b *virtualFixture) beginOutage() {
	b.bridge.Set(func() { b.bridge.Silent = true })
	b.bridge.Freeze()
}

// endOutage restores the network. Streams that were opened earlier stay broken.
func (b *virtualFixture) endOutage() {
	b.bridge.Set(func() { b.bridge.Silent = false })
	b.bridge.Cut()
	b.bridge.Changed()
}

// atDevice returns the bytes that have reached the device since the last call.
func (b *virtualFixture) atDevice() string {
	synctest.Wait()
	port := virtualStick{b.bridge}.port()
	if port == nil {
		return ""
	}
	got, err := bridgetest.ReadExactly(port.ToDevice, port.ToDevice.Len())
	if err != nil {
		b.t.Fatal(err)
	}
	return string(got)
}

// A program writes "a" during an outage and closes, and the next program writes "b". The "a" is dropped only if
// the first program waited long enough to have timed out.
func TestNextProgramAfterOutage(t *testing.T) {
	for name, c := range map[string]struct {
		hasSession bool          // the first program connects before the outage
		waits      time.Duration // time between the first program's write and its close
		want       string
		wantLost   uint64
	}{
		"timed out":                        {hasSession: true, waits: 4 * time.Second, want: "b", wantLost: 1},
		"timed out without a session":      {waits: 4 * time.Second, want: "b", wantLost: 1},
		"closed after 1 s":                 {hasSession: true, waits: time.Second, want: "ab"},
		"closed at once without a session": {want: "ab"},
	} {
		t.Run(name, func(t *testing.T) {
			onVirtualFixture(t, anyTCPPort, func(t *testing.T, b *virtualFixture) {
				if !c.hasSession {
					b.beginOutage()
				}
				first := b.connect()
				time.Sleep(time.Second)
				b.beginOutage()

				_, _ = first.Write([]byte("a"))
				time.Sleep(c.waits)
				_ = first.Close()
				time.Sleep(3 * time.Second)

				second := b.connect()
				defer second.Close()
				_, _ = second.Write([]byte("b"))
				time.Sleep(500 * time.Millisecond)

				b.endOutage()
				time.Sleep(5 * time.Second)
				if got, lost := b.atDevice(), b.attacher.Statuses()[0].Lost; got != c.want || lost != c.wantLost {
					t.Errorf("the device got %q and %d bytes count as lost, want %q and %d", got, lost, c.want, c.wantLost)
				}
			})
		})
	}
}

// Several programs in a row time out during an outage, and all their requests are dropped. Closing one program
// must not delay serving the next, or the agent would underestimate how long the next one waited.
func TestTimeoutsInARow(t *testing.T) {
	onVirtualFixture(t, anyTCPPort, func(t *testing.T, b *virtualFixture) {
		b.beginOutage()
		for _, request := range []string{"a", "b", "c"} {
			program := b.connect()
			_, _ = program.Write([]byte(request))
			time.Sleep(2200 * time.Millisecond)
			_ = program.Close()
			time.Sleep(200 * time.Millisecond)
		}

		last := b.connect()
		defer last.Close()
		_, _ = last.Write([]byte("d"))
		time.Sleep(500 * time.Millisecond)
		b.endOutage()
		time.Sleep(5 * time.Second)
		if got := b.atDevice(); got != "d" {
			t.Errorf("the device got %q, want d", got)
		}
	})
}

// After many programs have timed out in an outage, the owner still holds the first one's session. That session
// must not cause the latest program to be refused as busy.
func TestOwnSessionDoesNotBlockAfterManyTimeouts(t *testing.T) {
	onVirtualFixtureWith(t, profile.Rule{Busy: profile.BusyRefuse, Hold: time.Minute}, anyTCPPort, func(t *testing.T, b *virtualFixture) {
		program := b.connectForLong()
		b.beginOutage()
		for range 2 * session.MaxReplaces {
			_, _ = program.Write([]byte("a"))
			time.Sleep(3 * time.Second)
			_ = program.Close()
			program = b.connect()
		}
		defer program.Close()
		time.Sleep(time.Second) // a client that sends nothing opens the device after a short delay
		b.endOutage()
		time.Sleep(time.Second)
		b.wantFlow(program)
	})
}

func TestScriptsOnSharedPortLoseNothing(t *testing.T) {
	shared := anyTCPPort
	shared.Busy = profile.BusyShare
	onVirtualFixture(t, shared, func(t *testing.T, b *virtualFixture) {
		first := b.connectForLong()
		b.beginOutage()
		_, _ = first.Write([]byte("a"))
		_ = first.Close()
		time.Sleep(7 * time.Second)
		second := b.connect()
		_, _ = second.Write([]byte("b"))
		_ = second.Close()
		time.Sleep(time.Second)
		b.endOutage()
		time.Sleep(5 * time.Second)
		if got := b.atDevice(); got != "ab" {
			t.Errorf("the device got %q, want ab", got)
		}
	})
}

func TestRequestOfLastProgramIsDeliveredIfNoOtherFollows(t *testing.T) {
	onVirtualFixture(t, anyTCPPort, func(t *testing.T, b *virtualFixture) {
		only := b.connect()
		time.Sleep(time.Second)
		b.beginOutage()
		_, _ = only.Write([]byte("a"))
		time.Sleep(4 * time.Second)
		_ = only.Close()
		time.Sleep(3 * time.Second)
		b.endOutage()
		time.Sleep(5 * time.Second)
		if got := b.atDevice(); got != "a" {
			t.Errorf("the device got %q, want a", got)
		}
	})
}

func TestRestOfUploadIsNotDroppedForNextProgram(t *testing.T) {
	onVirtualFixture(t, anyTCPPort, func(t *testing.T, b *virtualFixture) {
		upload := bridgetest.Noise(1, 100_000) // more than the device can buffer
		first := b.connect()
		_, _ = first.Write(upload)
		time.Sleep(time.Second)
		got := []byte(b.atDevice())
		time.Sleep(time.Second)

		b.beginOutage()
		time.Sleep(4 * time.Second)
		_ = first.Close()
		second := b.connect()
		defer second.Close()
		_, _ = second.Write([]byte("b"))
		time.Sleep(2 * time.Second)
		if len(got) == 0 || len(got) == len(upload) {
			t.Fatalf("the device got %d of %d bytes before the outage, want a part", len(got), len(upload))
		}

		b.endOutage()
		for range 500 {
			time.Sleep(10 * time.Millisecond)
			got = append(got, b.atDevice()...)
		}
		if want := append(upload, 'b'); !bytes.Equal(got, want) {
			t.Errorf("the device got %d bytes, want the %d of both programs", len(got), len(want))
		}
	})
}
