package device_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/serialspan/serialspan/bridge/internal/bridgetest"
	"github.com/serialspan/serialspan/bridge/profile"
	"github.com/serialspan/serialspan/bridge/publish"
	"github.com/serialspan/serialspan/bridge/session"
	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/registry"
)

// TestSlowReader: a consumer that does not read slows down only its own session, and loses nothing.
func TestSlowReader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		zigbee := profile.Candidate{Path: "/dev/ttyACM1", Hardware: registry.Hardware{VID: "1cf1", PID: "0030", Port: "1-2"}}
		f := bridgetest.NewFixture(t, publish.Config{Window: 8192}, bridgetest.Zwave, zigbee)
		defer f.Close()
		n := f.Consumer(1, 0)
		slow := f.OpenRaw(n, "garage-zwave", session.TakeNormal)
		fast := f.OpenRaw(n, "garage-zigbee", session.TakeNormal)

		data := bridgetest.Noise(1, 1<<20)
		f.Running.Go(func() { _, _ = f.Ports[bridgetest.Zwave.Path].FromDevice.Write(data) })
		synctest.Wait() // wait until all buffers are full

		other := bridgetest.Noise(2, 1<<20)
		f.Running.Go(func() { _, _ = f.Ports[zigbee.Path].FromDevice.Write(other) })
		began := time.Now()
		if have, err := bridgetest.ReadExactly(fast, len(other)); err != nil || string(have) != string(other) {
			t.Error("the fast session lost bytes", err)
		}
		if took := time.Since(began); took > time.Second {
			t.Errorf("the fast session took %v, want at most 1s", took)
		}

		time.Sleep(time.Minute) // the slow session's stream must stay up throughout
		if have, err := bridgetest.ReadExactly(slow, len(data)); err != nil || string(have) != string(data) {
			t.Error("the slow session lost bytes", err)
		}
		for _, s := range f.Publisher.Sessions() {
			if s.Resumed != 0 {
				t.Errorf("session was resumed, want an unbroken stream: %+v", s)
			}
		}

		_ = slow.Close()
		_ = fast.Close()
	})
}

// TestNewSessionGetsNoOldBytes checks that a session does not receive bytes that the device sent before the open, or
// during another consumer's session.
func TestNewSessionGetsNoOldBytes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := bridgetest.NewFixture(t, publish.Config{}, bridgetest.Zwave)
		defer f.Close()
		port := f.Port(bridgetest.Zwave.Path)
		if _, err := port.FromDevice.Write([]byte("before")); err != nil {
			t.Fatal(err)
		}

		first, second := f.Consumer(1, 0), f.Consumer(2, 0)
		one := f.OpenRaw(first, "garage-zwave", session.TakeNormal)
		if _, err := port.FromDevice.Write([]byte("one")); err != nil {
			t.Fatal(err)
		}
		if have, err := bridgetest.ReadExactly(one, 3); err != nil || string(have) != "one" {
			t.Errorf("first consumer read %q, %v, want one", have, err)
		}

		two := f.OpenRaw(second, "garage-zwave", session.TakeNormal)
		if _, err := port.FromDevice.Write([]byte("two")); err != nil {
			t.Fatal(err)
		}
		if have, err := bridgetest.ReadExactly(two, 3); err != nil || string(have) != "two" {
			t.Errorf("second consumer read %q, %v, want two", have, err)
		}

		_ = one.Close()
		_ = two.Close()
	})
}

// TestNewSessionSkipsBytesAlreadyRead starts a session after the port's reader has read bytes but before it delivers them. Only
// the older session may receive those bytes.
func TestNewSessionSkipsBytesAlreadyRead(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := bridgetest.NewFixture(t, publish.Config{}, bridgetest.Zwave)
		defer f.Close()
		port := f.Port(bridgetest.Zwave.Path)
		watcher, err := f.TryOwner(identity.NodeID{3}, session.Open{Device: "garage-zwave", ReadOnly: true, Kind: "pty"})
		if err != nil {
			t.Fatal(err)
		}

		taken, letGo := port.Slow()
		if _, err := port.FromDevice.Write([]byte("stale ")); err != nil {
			t.Fatal(err)
		}
		<-taken

		r := f.OpenRaw(f.Consumer(1, 0), "garage-zwave", session.TakeNormal)
		if _, err := port.FromDevice.Write([]byte("fresh")); err != nil {
			t.Fatal(err)
		}
		close(letGo)

		have, err := bridgetest.ReadExactly(r, 5)
		if err != nil || string(have) != "fresh" {
			t.Errorf("new session read %q, %v, want fresh", have, err)
		}
		synctest.Wait()
		if have := watcher.Got(); have != "stale fresh" {
			t.Errorf("older session read %q, want %q", have, "stale fresh")
		}

		_ = r.Close()
		watcher.Close()
	})
}

// TestNewSessionWithStalledPortReader starts a session while the port's reader is stalled just before its read call. The session
// must receive what the device sends after the open.
func TestNewSessionWithStalledPortReader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := bridgetest.NewFixture(t, publish.Config{}, bridgetest.Zwave)
		defer f.Close()
		_ = f.OpenRaw(f.Consumer(1, 0), "garage-zwave", session.TakeNormal).Close()
		synctest.Wait()

		port := f.Port(bridgetest.Zwave.Path)
		port.Stall(100 * time.Millisecond)
		if _, err := port.FromDevice.Write([]byte("stale")); err != nil {
			t.Fatal(err)
		}
		synctest.Wait()

		program, err := f.TryOwner(identity.NodeID{3}, session.Open{Device: "garage-zwave"})
		if err != nil {
			t.Fatal(err)
		}
		defer program.Close()

		if _, err := port.FromDevice.Write([]byte("fresh")); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Second)
		if have := program.Got(); have != "fresh" {
			t.Errorf("new session read %q, want fresh", have)
		}
	})
}
