package use_test

import (
	"errors"
	"io"
	"testing"
	"testing/synctest"
	"time"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/bridge/internal/bridgetest"
	"github.com/serialspan/serialspan/bridge/profile"
	"github.com/serialspan/serialspan/bridge/publish"
	"github.com/serialspan/serialspan/bridge/session"
	"github.com/serialspan/serialspan/registry"
)

// TestKickedWaitsPolitely checks that a kicked consumer waits until the new holder closes the device, instead of
// kicking it in turn.
func TestKickedWaitsPolitely(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := bridgetest.NewFixture(t, publish.Config{Hold: time.Minute}, bridgetest.Zwave)
		defer f.Close()
		first, second := f.Consumer(1, 0), f.Consumer(2, 0)

		one := f.OpenRaw(first, "garage-zwave", session.TakeNormal)
		two := f.OpenRaw(second, "garage-zwave", session.TakeNormal)
		time.Sleep(30 * time.Second)
		if d := f.Device("garage-zwave"); d.User != second.ID {
			t.Errorf("user = %v, want the second consumer", d.User)
		}

		_ = two.Close()
		time.Sleep(3 * time.Second)
		if d := f.Device("garage-zwave"); d.User != first.ID {
			t.Errorf("user after the release = %v (state %v), want the first consumer", d.User, d.State)
		}

		if _, err := one.Write([]byte("on")); err != nil {
			t.Error(err)
		}
		if have, err := bridgetest.ReadExactly(bridgetest.ReadFunc(f.Port(bridgetest.Zwave.Path).ToDevice.Read), 2); err != nil || string(have) != "on" {
			t.Errorf("the device read %q, %v, want on", have, err)
		}
		_ = one.Close()
	})
}

func TestHoldExpires(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := bridgetest.NewFixture(t, publish.Config{}, bridgetest.Zwave)
		defer f.Close()
		n := f.Consumer(1, 0)
		r := f.OpenRaw(n, "garage-zwave", session.TakeNormal)

		f.Set(func() { f.Down = true })
		began := time.Now()
		f.Cut()
		time.Sleep(session.DefaultHold - time.Second)
		if d := f.Device("garage-zwave"); d.State != registry.StateInUse {
			t.Errorf("state within the hold time = %v, want in use", d.State)
		}

		if _, err := r.Read(make([]byte, 1)); err == nil || errors.Is(err, io.EOF) {
			t.Errorf("read after the hold time: got %v, want an error other than EOF", err)
		}
		if took := time.Since(began); took < session.DefaultHold || took > session.DefaultHold+time.Second {
			t.Errorf("hung up after %v, want about %v", took, session.DefaultHold)
		}

		time.Sleep(time.Second)
		if d := f.Device("garage-zwave"); d.State != registry.StateAvailable {
			t.Errorf("state after the hold time = %v, want available", d.State)
		}
		_ = r.Close()
	})
}

// TestSilentPeer checks that a stream that goes silent without closing times out, and that the session resumes on
// a new one.
func TestSilentPeer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := bridgetest.NewFixture(t, publish.Config{}, bridgetest.Zwave)
		defer f.Close()
		r := f.OpenRaw(f.Consumer(1, 0), "garage-zwave", session.TakeNormal)

		time.Sleep(time.Hour) // pings keep an idle session alive
		if s := f.Publisher.Sessions(); len(s) != 1 || s[0].Resumed != 0 {
			t.Errorf("sessions after an idle hour = %+v, want one without a resume", s)
		}

		f.Freeze()
		if _, err := r.Write([]byte("through")); err != nil {
			t.Fatal(err)
		}

		began := time.Now()
		have, err := bridgetest.ReadExactly(bridgetest.ReadFunc(f.Port(bridgetest.Zwave.Path).ToDevice.Read), 7)
		if err != nil || string(have) != "through" {
			t.Errorf("the device read %q, %v, want through", have, err)
		}
		if took := time.Since(began); took > session.DeadAfter+time.Second {
			t.Errorf("recovery took %v, want at most %v", took, session.DeadAfter+time.Second)
		}
		_ = r.Close()
	})
}

// TestPathIsBack restores a silent path while a connection attempt is pending. That attempt fails, and the
// consumer must retry immediately.
func TestPathIsBack(t *testing.T) {
	for after := range 20 {
		synctest.Test(t, func(t *testing.T) {
			f := bridgetest.NewFixture(t, publish.Config{Hold: time.Minute}, bridgetest.Zwave)
			defer f.Close()
			r := f.OpenRaw(f.Consumer(1, 0), "garage-zwave", session.TakeNormal)

			f.Set(func() { f.Silent = true })
			f.Freeze()
			if _, err := r.Write([]byte("through")); err != nil {
				t.Fatal(err)
			}
			time.Sleep(20*time.Second + time.Duration(after)*200*time.Millisecond)

			f.Set(func() { f.Silent = false })
			f.Cut()
			began := time.Now()
			have, err := bridgetest.ReadExactly(bridgetest.ReadFunc(f.Port(bridgetest.Zwave.Path).ToDevice.Read), 7)
			if err != nil || string(have) != "through" {
				t.Errorf("the device read %q, %v, want through", have, err)
			}
			if took := time.Since(began); took > 250*time.Millisecond {
				t.Errorf("recovery after an outage of 20 s + %d ms took %v, want at most 250ms", after*200, took)
			}
		})
	}
}

// TestConsumerNoticesFirst: the consumer resumes on a new stream before the owner has noticed
// that the old one is broken.
func TestConsumerNoticesFirst(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := bridgetest.NewFixture(t, bridgetest.Refusing(), bridgetest.Zwave)
		defer f.Close()
		r := f.OpenRaw(f.Consumer(1, 0), "garage-zwave", session.TakeNormal)
		port := f.Port(bridgetest.Zwave.Path)

		for range 5 {
			f.Set(func() {
				s := f.Streams[len(f.Streams)-1]
				s.Out.Vanish()
			})
			if _, err := r.Write([]byte("down")); err != nil {
				t.Fatal(err)
			}
			if _, err := port.FromDevice.Write([]byte("up")); err != nil {
				t.Fatal(err)
			}
			synctest.Wait()

			f.Set(func() { f.Streams[len(f.Streams)-1].In.Close(bridgetest.ErrCut, true) })
			began := time.Now()
			if have, err := bridgetest.ReadExactly(r, 2); err != nil || string(have) != "up" {
				t.Errorf("the program read %q, %v, want up", have, err)
			}
			if have, err := bridgetest.ReadExactly(bridgetest.ReadFunc(port.ToDevice.Read), 4); err != nil || string(have) != "down" {
				t.Errorf("the device read %q, %v, want down", have, err)
			}
			if took := time.Since(began); took > 100*time.Millisecond {
				t.Errorf("the resume took %v, want at most 100ms", took)
			}
			time.Sleep(10 * time.Second)
		}

		if s := f.Publisher.Sessions(); len(s) != 1 || s[0].Resumed != 5 || s[0].Lost != 0 {
			t.Errorf("sessions = %+v, want one with 5 resumes and no loss", s)
		}
		_ = r.Close()
	})
}

// TestProgramLearnsOfStaleBytes checks that Port.Losses counts the bytes that were dropped as stale.
func TestProgramLearnsOfStaleBytes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		rule := profile.Rule{Match: profile.Match{VID: "0658"}, MaxStale: time.Second}
		f := bridgetest.NewFixture(t, publish.Config{Policy: profile.Policy{Rules: []profile.Rule{rule}}}, bridgetest.Zwave)
		defer f.Close()
		r := f.OpenRaw(f.Consumer(1, 0), "garage-zwave", session.TakeNormal)
		defer r.Close()

		f.Set(func() { f.Down = true })
		f.Cut()
		if _, err := r.Write([]byte("open")); err != nil {
			t.Fatal(err)
		}
		time.Sleep(5 * time.Second)
		f.Set(func() { f.Down = false })
		f.Changed()
		time.Sleep(3 * time.Second)

		if lost, got := r.(*client.Port).Losses(), f.Port(bridgetest.Zwave.Path).ToDevice.Len(); lost != (client.Losses{Gaps: 1, ToDevice: 4}) || got != 0 {
			t.Errorf("the device got %d bytes and Losses = %+v, want 0 and one gap of 4 bytes", got, lost)
		}
	})
}

// TestOwnerRestart checks that undelivered bytes are not resent to a restarted owner, which no longer knows the
// session. Both sides must count them as lost.
func TestOwnerRestart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := bridgetest.NewFixture(t, publish.Config{}, bridgetest.Zwave)
		defer f.Close()
		n := f.Consumer(1, 0)
		r := f.OpenRaw(n, "garage-zwave", session.TakeNormal)

		f.Set(func() { f.Down = true })
		f.Cut()
		if _, err := r.Write([]byte("lost with the old owner")); err != nil {
			t.Fatal(err)
		}

		f.RestartOwner(publish.Config{})
		f.Set(func() { f.Down = false })
		f.Changed()
		time.Sleep(3 * time.Second)

		if _, err := r.Write([]byte("new")); err != nil {
			t.Fatal(err)
		}
		have, err := bridgetest.ReadExactly(bridgetest.ReadFunc(f.Port(bridgetest.Zwave.Path).ToDevice.Read), 3)
		if err != nil || string(have) != "new" {
			t.Errorf("the device read %q, %v, want new", have, err)
		}

		if s := f.Publisher.Sessions(); len(s) != 1 || s[0].Lost != 23 {
			t.Errorf("the owner was not told of 23 lost bytes: %+v", s)
		}
		_ = r.Close()
		if lost := r.(*client.Port).Losses(); lost.ToDevice != 23 || lost.FromDevice != 0 || !lost.Unknown {
			t.Errorf("the consumer was not told of 23 lost bytes and a gap of unknown size: %+v", lost)
		}
	})
}
