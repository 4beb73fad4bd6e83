package device_test

import (
	"errors"
	"net"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/bridge/internal/bridgetest"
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
	for name, c := range map[string]struct {
		closes   bool
		delay    time.Duration
		want     error
		wantTook time.Duration
	}{
		"the first has closed":         {true, late, nil, late},
		"the first still runs":         {false, 0, session.CodeBusy, 0},
		"the first responds slowly":    {false, late, session.CodeBusy, late},
		"the first no longer responds": {false, time.Minute, session.CodeBusy, 3 * time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f := bridgetest.NewFixture(t, publish.Config{}, bridgetest.Zwave)
				defer f.Close()
				streams := make(chan *lateStream, 100)
				f.Serve = func(conn net.Conn) {
					stream := &lateStream{Conn: conn}
					streams <- stream
					_ = f.Publisher.Serve(f.OwnerCtx, stream, identity.NodeID{1})
				}

				host := f.Consumer(1, 0)
				first := f.OpenRaw(host, "garage-zwave", session.TakePolite)
				defer first.Close()
				time.Sleep(time.Second)
				(<-streams).delayBy(c.delay)
				if c.closes {
					_ = first.Close()
				}

				began := time.Now()
				second, err := host.Open("garage-zwave", client.PortOptions{Take: session.TakePolite})
				if took := time.Since(began); !errors.Is(err, c.want) || took != c.wantTook {
					t.Errorf("the second open has the error %v after %v, want %v after %v", err, took, c.want, c.wantTook)
				}
				if err == nil {
					_ = second.Close()
				}
			})
		})
	}
}
