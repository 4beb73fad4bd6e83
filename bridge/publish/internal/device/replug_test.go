package device_test

import (
	"errors"
	"io"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/serialspan/serialspan/bridge/internal/bridgetest"
	"github.com/serialspan/serialspan/bridge/line"
	"github.com/serialspan/serialspan/bridge/profile"
	"github.com/serialspan/serialspan/bridge/publish"
	"github.com/serialspan/serialspan/bridge/session"
	"github.com/serialspan/serialspan/registry"
)

// TestSessionOutlivesPort checks that a session survives a replug. Bytes in the driver's buffer may be lost and
// are counted. All other bytes arrive exactly once.
func TestSessionOutlivesPort(t *testing.T) {
	elsewhere := bridgetest.Zwave
	elsewhere.Path, elsewhere.Hardware.Port = "/dev/ttyACM7", "1-4"
	for _, test := range []struct {
		name        string
		taken, sent int // bytes read by the device and written by the program before the replug
		back        profile.Candidate
	}{
		{"everything had arrived", 100, 100, bridgetest.Zwave},
		{"some was in the driver", 60, 100, bridgetest.Zwave},
		{"the driver was full", 1000, 20000, bridgetest.Zwave},
		{"as another tty at another port", 60, 100, elsewhere},
	} {
		t.Run(test.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f := bridgetest.NewFixture(t, publish.Config{}, bridgetest.Zwave)
				defer f.Close()
				r := f.OpenRaw(f.Consumer(1, 0), "garage-zwave", session.TakeNormal)
				first, port := f.Only(), f.Port(bridgetest.Zwave.Path)

				data := bridgetest.Noise(1, 30000)
				if _, err := r.Write(data[:test.sent]); err != nil {
					t.Fatal(err)
				}
				have, err := bridgetest.ReadExactly(bridgetest.ReadFunc(port.ToDevice.Read), test.taken)
				if err != nil || string(have) != string(data[:test.taken]) {
					t.Fatal("the device did not get what was written", err)
				}

				time.Sleep(time.Second) // let the slot poll the driver's queue length
				inDriver := port.ToDevice.Len()
				f.Unplug()
				time.Sleep(2 * time.Second)
				if d := f.Device("garage-zwave"); d.State != registry.StateAway || !strings.Contains(d.Detail, "held") {
					t.Errorf("while unplugged, the device is %v (%q), want away with a held session", d.State, d.Detail)
				}

				if _, err := r.Write(data[test.sent:]); err != nil {
					t.Fatal(err)
				}
				f.Plug(test.back)
				time.Sleep(2 * time.Second)
				arrived := min(test.sent, test.taken+inDriver)
				have, err = bridgetest.ReadExactly(bridgetest.ReadFunc(f.Port(test.back.Path).ToDevice.Read), len(data)-arrived)
				if err != nil || string(have) != string(data[arrived:]) {
					t.Error("the device did not get the rest, once", err)
				}

				s := f.Only()
				// A blocked write reports its progress only when it returns, so the loss may be overestimated.
				atMost := uint64(inDriver)
				if test.sent > 4096 {
					atMost += uint64(test.taken)
				}
				if s.ID != first.ID || s.Resumed != 0 {
					t.Errorf("session %v was resumed %d times, want %v without a resume", s.ID, s.Resumed, first.ID)
				}
				if s.Lost < uint64(inDriver) || s.Lost > atMost {
					t.Errorf("Lost = %d, want %d to %d", s.Lost, inDriver, atMost)
				}

				if _, err := f.Port(test.back.Path).FromDevice.Write([]byte("hello")); err != nil {
					t.Fatal(err)
				}
				if have, err := bridgetest.ReadExactly(r, 5); err != nil || string(have) != "hello" {
					t.Errorf("read %q, %v after the replug, want hello", have, err)
				}
				_ = r.Close()
			})
		})
	}
}

// TestLostPortIsOneGap fails the port during a blocked write. The consumer must immediately get a single loss
// report that covers all bytes the port had accepted.
func TestLostPortIsOneGap(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := bridgetest.NewFixture(t, publish.Config{}, bridgetest.Zwave)
		defer f.Close()
		p := f.DialOwner(session.Open{Device: "garage-zwave", Take: session.TakeNormal})
		defer p.Close()
		port := f.Port(bridgetest.Zwave.Path)

		p.Write(bridgetest.Noise(1, 20000))
		synctest.Wait()
		const sent = 64 // the blocked write refills the freed space
		if _, err := bridgetest.ReadExactly(bridgetest.ReadFunc(port.ToDevice.Read), sent); err != nil {
			t.Fatal(err)
		}
		synctest.Wait()
		taken := uint64(sent + port.ToDevice.Len())

		port.FromDevice.Close(io.ErrUnexpectedEOF, true) // the reader notices first
		for _, wait := range []time.Duration{10 * time.Millisecond, 5 * time.Second} {
			time.Sleep(wait)
			if told := p.Told(session.KindLoss); len(told) != 1 || told[0].Lost != taken {
				t.Errorf("after %v the consumer was told %+v, want one loss of %d bytes", wait, told, taken)
			}
		}
		if f.Port(bridgetest.Zwave.Path) == port {
			t.Error("the port was not opened again")
		}
	})
}

// TestReplugWhileNobodyReads checks that bytes buffered for a slow consumer survive a replug, and arrive before
// data from the new port.
func TestReplugWhileNobodyReads(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := bridgetest.NewFixture(t, publish.Config{Window: 1024}, bridgetest.Zwave)
		defer f.Close()
		r := f.OpenRaw(f.Consumer(1, 0), "garage-zwave", session.TakeNormal)

		data := bridgetest.Noise(1, 1<<20)
		port := f.Port(bridgetest.Zwave.Path)
		f.Running.Go(func() { _, _ = port.FromDevice.Write(data) })
		synctest.Wait() // the port's reader is now blocked on the consumer
		lost := port.FromDevice.Len()
		sent := uint64(0)
		for _, s := range f.Publisher.Sessions() {
			sent = s.Sent
		}
		if sent == 0 || lost == 0 {
			t.Fatalf("%d bytes sent and %d in the driver, want some of each", sent, lost)
		}

		f.Unplug()
		f.Plug(bridgetest.Zwave) // plug the stick back in before discovery notices that it was gone
		time.Sleep(2 * time.Second)
		back := f.Port(bridgetest.Zwave.Path)
		f.Running.Go(func() { _, _ = back.FromDevice.Write([]byte("after")) })
		if _, err := r.Write([]byte("down")); err != nil {
			t.Fatal(err)
		}
		if have, err := bridgetest.ReadExactly(bridgetest.ReadFunc(f.Port(bridgetest.Zwave.Path).ToDevice.Read), 4); err != nil || string(have) != "down" {
			t.Errorf("the new port read %q, %v, want down", have, err)
		}

		all := make([]byte, 0, len(data))
		for !strings.HasSuffix(string(all), "after") {
			var buf [4096]byte
			n, err := r.Read(buf[:])
			if err != nil {
				t.Fatal(err)
			}
			all = append(all, buf[:n]...)
		}
		if old := all[:len(all)-5]; string(old) != string(data[:len(old)]) {
			t.Error("the bytes of the old port are not what it sent")
		}
		_ = r.Close()
	})
}

// TestReplugRestoresSettings checks that the session's line settings and modem outputs are restored after a replug.
func TestReplugRestoresSettings(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		rules := []profile.Rule{{Match: profile.Match{VID: "303a"}, Name: "lab", DTR: line.DriveOff, RTS: line.DriveOff}}
		f := bridgetest.NewFixture(t, publish.Config{Policy: profile.Policy{Rules: rules}}, bridgetest.Pinned)
		defer f.Close()
		c := f.DialOwner(session.Open{Device: "lab", Take: session.TakeNormal, Line: "57600e71"})
		c.Control(session.Control{Kind: session.KindModem, Mask: uint64(line.ModemOutputs), Bits: uint64(line.RTS)})
		c.Control(session.Control{Kind: session.KindLine, Line: "9600n82"})
		synctest.Wait()

		f.Unplug()
		c.Write([]byte("x"))
		time.Sleep(time.Second)
		f.Plug(bridgetest.Pinned)
		time.Sleep(3 * time.Second)

		spec := f.Port(bridgetest.Pinned.Path).Spec()
		if spec.Line.String() != "9600n82" || spec.DTR != line.DriveOff || spec.RTS != line.DriveOn {
			t.Errorf("port reopened with %+v, want 9600n82, DTR off and RTS on", spec)
		}
		c.Close()

		// The next session has the device's own settings again.
		c = f.DialOwner(session.Open{Device: "lab", Take: session.TakeNormal})
		if have := f.Port(bridgetest.Pinned.Path).Line().String(); have != "115200n81" {
			t.Errorf("line of the next session = %v, want 115200n81", have)
		}
		c.Close()
	})
}

// TestHoldExpiresWhileUnplugged checks that a session ends once its device has been unplugged for the hold time.
func TestHoldExpiresWhileUnplugged(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		rules := []profile.Rule{{Match: profile.Match{VID: "0658"}, Hold: 4 * time.Second}}
		f := bridgetest.NewFixture(t, publish.Config{Policy: profile.Policy{Rules: rules}}, bridgetest.Zwave)
		defer f.Close()
		c := f.DialOwner(session.Open{Device: "garage-zwave", Take: session.TakeNormal})
		f.Unplug()
		began := time.Now()
		if err := <-c.Ended; !errors.Is(err, session.CodeGone) {
			t.Errorf("session ended with %v, want CodeGone", err)
		}
		if took := time.Since(began); took < 4*time.Second || took > 5*time.Second {
			t.Errorf("session ended after %v, want 4s to 5s", took)
		}
		if d := f.Device("garage-zwave"); d.State != registry.StateAway || d.Detail != "unplugged" {
			t.Errorf("device is %v with detail %q, want away and unplugged", d.State, d.Detail)
		}
		c.Close()
	})
}
