package device_test

import (
	"encoding/binary"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/serialspan/serialspan/bridge/internal/bridgetest"
	"github.com/serialspan/serialspan/bridge/session"
	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/registry"
)

func openFrame(t *testing.T, o session.Open) []byte {
	t.Helper()
	o.Protocol, o.Device, o.Window = session.Protocol, "garage-zwave", session.DefaultWindow
	frame, err := session.AppendOpen(nil, o)
	if err != nil {
		t.Fatal(err)
	}
	return frame
}

var ping = binary.BigEndian.AppendUint64([]byte{byte(session.TypePing), 0, 8}, 1)

// TestHoldEnds checks that the device becomes available after the hold time, no matter how the consumer lost its
// stream.
func TestHoldEnds(t *testing.T) {
	id := session.ID{1}
	// stream opens a stream and sends frames. If room is 0, the stream breaks when the
	// owner answers.
	stream := func(f *bridgetest.Fixture, room int, frames ...[]byte) *bridgetest.Stream {
		a, b := bridgetest.NewStreams(65536)
		if room == 0 {
			b.Out.BreakAfter(1)
		}
		for _, frame := range frames {
			_, _ = a.Write(frame)
		}
		f.Running.Go(func() { _ = f.Publisher.Serve(f.OwnerCtx, b, identity.NodeID{1}) })
		return a
	}

	for _, test := range []struct {
		name string
		lose func(t *testing.T, f *bridgetest.Fixture)
	}{
		{"OPEN and PING, and the stream is given up", func(t *testing.T, f *bridgetest.Fixture) {
			stream(f, 0, openFrame(t, session.Open{ID: id}), ping)
		}},
		{"the stream ends after ACCEPT", func(t *testing.T, f *bridgetest.Fixture) {
			s := stream(f, 1, openFrame(t, session.Open{ID: id}))
			synctest.Wait()
			_ = s.Close()
		}},
		{"the next stream is given up before ACCEPT", func(t *testing.T, f *bridgetest.Fixture) {
			stream(f, 1, openFrame(t, session.Open{ID: id, Attempt: 1}))
			synctest.Wait()
			stream(f, 0, openFrame(t, session.Open{ID: id, Attempt: 2, Resume: true}), ping)
		}},
		{"the consumer falls silent", func(t *testing.T, f *bridgetest.Fixture) {
			s := stream(f, 1, openFrame(t, session.Open{ID: id}))
			synctest.Wait()
			s.In.Vanish()
			s.Out.Vanish()
		}},
	} {
		t.Run(test.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f := bridgetest.NewFixture(t, bridgetest.Refusing(), bridgetest.Zwave)
				defer f.Close()
				synctest.Wait()

				test.lose(t, f)
				synctest.Wait()
				other := session.Open{Device: "garage-zwave"}
				if _, err := f.TryOwner(identity.NodeID{2}, other); !errors.Is(err, session.CodeBusy) {
					t.Fatalf("the session is not held: %v", err)
				}

				time.Sleep(session.DefaultHold + session.DeadAfter)
				if d := f.Device("garage-zwave"); d.State != registry.StateAvailable {
					t.Errorf("after the hold time the device is %v (%s), want available", d.State, d.Detail)
				}
				p, err := f.TryOwner(identity.NodeID{2}, other)
				if err != nil {
					t.Fatal(err)
				}
				p.Close()
			})
		})
	}
}

// TestLostAcceptAfterRestart resumes a session that the owner does not know, so the owner starts a new one with
// the same ID. If that ACCEPT is lost, the next OPEN still refers to the old session and must not be reported as
// resumed.
func TestLostAcceptAfterRestart(t *testing.T) {
	for _, test := range []struct {
		name        string
		first, next uint64 // Open.Next in the first and second OPEN
		answers     bool   // the consumer sends a frame on the first stream
		pause       time.Duration
		resumed     bool
	}{
		{name: "the offsets fit"},
		{name: "the offsets do not fit", first: 900, next: 900},
		{name: "the hold time is over", first: 900, next: 900, pause: time.Minute},
		{name: "the consumer has answered", answers: true, resumed: true},
		{name: "the consumer has other offsets", first: 900, resumed: true},
	} {
		t.Run(test.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f := bridgetest.NewFixture(t, bridgetest.Refusing(), bridgetest.Zwave)
				defer f.Close()
				synctest.Wait()

				open := session.Open{Device: "garage-zwave", ID: session.ID{1}, Resume: true, Next: test.first, Attempt: 1}
				near, far := bridgetest.NewStreams(65536)
				_, _ = near.Write(openFrame(t, open))
				if test.answers {
					_, _ = near.Write(ping)
				}
				f.Running.Go(func() { _ = f.Publisher.Serve(f.OwnerCtx, far, identity.NodeID{1}) })
				synctest.Wait()
				_, _ = f.Port(bridgetest.Zwave.Path).FromDevice.Write([]byte("abc"))
				synctest.Wait()
				_ = near.Close()

				time.Sleep(test.pause)
				open.Next, open.Attempt = test.next, 2
				peer := f.DialOwner(open)
				synctest.Wait()

				gaps := peer.Told(session.KindGap)
				if peer.Accept.Resumed != test.resumed {
					t.Errorf("Resumed = %v, want %v", peer.Accept.Resumed, test.resumed)
				}
				if len(peer.Ended) > 0 {
					t.Error("the session has ended, want it open")
				}
				if len(gaps) != 1 || !gaps[0].Unknown {
					t.Errorf("gaps = %+v, want one of unknown size", gaps)
				} else if int(gaps[0].Lost)+len(peer.Got()) != 3 {
					t.Errorf("received %q and lost %d bytes, want 3 bytes in total", peer.Got(), gaps[0].Lost)
				}
			})
		})
	}
}
