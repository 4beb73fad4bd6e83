package device_test

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/serialspan/serialspan/bridge/internal/bridgetest"
	"github.com/serialspan/serialspan/bridge/session"
	"github.com/serialspan/serialspan/mesh/identity"
)

// TestPendingBytesAfterClose checks that the device still receives all bytes after the program has closed it. If the device stops
// reading while another program is waiting, the remaining bytes are dropped and counted as lost.
func TestPendingBytesAfterClose(t *testing.T) {
	const wrote = 20000
	byNext := func(_ *bridgetest.Fixture, p *bridgetest.Peer) {
		p.Control(session.Control{Kind: session.KindDone, Bits: session.DoneOthersWait})
	}
	byOther := func(f *bridgetest.Fixture, _ *bridgetest.Peer) {
		if _, err := f.TryOwner(identity.NodeID{2}, session.Open{Device: "garage-zwave"}); !errors.Is(err, session.CodeBusy) {
			f.T.Errorf("another consumer: %v", err)
		}
	}

	for _, test := range []struct {
		name    string
		waited  func(*bridgetest.Fixture, *bridgetest.Peer) // makes another program wait for the device; may be nil
		pause   time.Duration                               // delay before each read by the device
		pieces  int                                         // how many times the device reads
		replug  bool                                        // the device is unplugged for the first 5 s
		dropped bool
	}{
		{"nobody waits", nil, 10 * time.Second, 20, false, false},
		{"the next of the consumer waits, bytes move", byNext, 250 * time.Millisecond, 20, false, false},
		{"the next of the consumer waits, none does", byNext, 0, 0, false, true},
		{"another consumer waits, bytes move", byOther, 250 * time.Millisecond, 20, false, false},
		{"another consumer waits, none does", byOther, 0, 0, false, true},
		{"it stops in the middle", byNext, 250 * time.Millisecond, 5, false, true},
		{"it is plugged in again", byNext, time.Millisecond, 20, true, false},
	} {
		t.Run(test.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f := bridgetest.NewFixture(t, bridgetest.Refusing(), bridgetest.Zwave)
				defer f.Close()
				p := f.DialOwner(session.Open{Device: "garage-zwave", Take: session.TakeNormal})
				if test.replug {
					f.Unplug()
					synctest.Wait()
				}

				p.Write(bridgetest.Noise(1, wrote))
				p.Control(session.Control{Kind: session.KindLine, Line: "9600n81"})
				p.Control(session.Control{Kind: session.KindDone})
				synctest.Wait()
				if test.waited != nil {
					test.waited(f, p)
				}
				if test.replug {
					time.Sleep(5 * time.Second)
					f.Plug(bridgetest.Zwave)
				}

				port := f.Port(bridgetest.Zwave.Path)
				for port.ToDevice.Len() == 0 {
					time.Sleep(10 * time.Millisecond)
				}
				taken := 0
				for range test.pieces {
					time.Sleep(test.pause)
					have, err := bridgetest.ReadExactly(bridgetest.ReadFunc(port.ToDevice.Read), min(1000, port.ToDevice.Len()))
					if err != nil {
						t.Fatal(err)
					}
					taken += len(have)
					synctest.Wait()
				}

				time.Sleep(time.Second)
				lost := 0
				for _, c := range p.Told(session.KindLoss) {
					lost += int(c.Lost)
				}
				if dropped := lost > 0; dropped != test.dropped || taken+lost != wrote {
					t.Errorf("the device read %d of %d bytes and %d were lost; want all accounted for, and a loss: %v", taken, wrote, lost, test.dropped)
				}
				if left := p.Unconfirmed(); left > 0 {
					t.Errorf("%d bytes and controls are not confirmed", left)
				}
				if s := f.Only(); int(s.Lost) != lost {
					t.Errorf("the owner counts %d lost bytes, its consumer %d", s.Lost, lost)
				}
				p.Close()
			})
		})
	}
}
