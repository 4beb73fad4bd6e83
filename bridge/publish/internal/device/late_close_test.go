package device_test

import (
	"errors"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/serialspan/serialspan/bridge/internal/bridgetest"
	"github.com/serialspan/serialspan/bridge/internal/incident"
	"github.com/serialspan/serialspan/bridge/publish"
	"github.com/serialspan/serialspan/bridge/session"
	"github.com/serialspan/serialspan/mesh/identity"
)

// lateStream delivers nothing to the owner before a certain time, like a stream that has lost a packet.
type lateStream struct {
	net.Conn
	mu    sync.Mutex
	until time.Time
}

func (s *lateStream) delayBy(d time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.until = time.Now().Add(d)
}

func (s *lateStream) Read(p []byte) (int, error) {
	n, err := s.Conn.Read(p)
	s.mu.Lock()
	until := s.until
	s.mu.Unlock()

	time.Sleep(time.Until(until))
	return n, err
}

// A script runs two programs in a row, and the second one's OPEN overtakes the first one's CLOSE.
func TestOpenOvertakesClose(t *testing.T) {
	const late = 400 * time.Millisecond
	polite, program, attachment := session.Open{Take: session.TakePolite}, session.Open{User: "user 0"}, session.Open{Kind: "pty"}
	for name, c := range map[string]struct {
		closes      bool
		delay       time.Duration
		second      session.Open
		want        error
		wantTook    time.Duration
		wantIsTaken bool
	}{
		"the first has closed":         {closes: true, delay: late, second: polite, wantTook: late},
		"the first still runs":         {second: polite, want: session.CodeBusy},
		"the first responds slowly":    {delay: late, second: polite, want: session.CodeBusy, wantTook: late},
		"the first no longer responds": {delay: time.Minute, second: polite, want: session.CodeBusy, wantTook: time.Second},

		"no takeover after a close": {closes: true, delay: late, second: program, wantTook: late},
		"a takeover":                {second: program, wantIsTaken: true},
		"a forced takeover":         {delay: late, second: session.Open{User: "user 0", Take: session.TakeForce}, wantIsTaken: true},
		"an attachment's takeover":  {delay: late, second: attachment, wantIsTaken: true},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var isTaken atomic.Bool
				report := func(i incident.Incident) { isTaken.CompareAndSwap(false, i.Kind == incident.Taken) }
				f := bridgetest.NewFixture(t, publish.Config{Report: report}, bridgetest.Zwave)
				defer f.Close()
				streams := make(chan *lateStream, 100)
				f.Serve = func(conn net.Conn) {
					stream := &lateStream{Conn: conn}
					streams <- stream
					_ = f.Publisher.Serve(f.OwnerCtx, stream, identity.NodeID{1})
				}

				first := f.OpenRaw(f.Consumer(1, 0), "garage-zwave", session.TakePolite)
				defer first.Close()
				time.Sleep(time.Second)
				(<-streams).delayBy(c.delay)
				if c.closes {
					_ = first.Close()
				}

				began := time.Now()
				c.second.Device = "garage-zwave"
				_, err := f.TryOwner(identity.NodeID{1}, c.second)
				if took := time.Since(began); !errors.Is(err, c.want) || took != c.wantTook {
					t.Errorf("the second open has the error %v after %v, want %v after %v", err, took, c.want, c.wantTook)
				}
				if synctest.Wait(); isTaken.Load() != c.wantIsTaken {
					t.Errorf("a takeover is reported: %v, want %v", isTaken.Load(), c.wantIsTaken)
				}
			})
		})
	}
}
