package use_test

import (
	"context"
	"errors"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/bridge/internal/bridgetest"
	"github.com/serialspan/serialspan/bridge/publish"
	"github.com/serialspan/serialspan/bridge/session"
	"github.com/serialspan/serialspan/bridge/use"
	"github.com/serialspan/serialspan/mesh/identity"
)

// TestReasonOutlastsTheHoldTime lets the hold time expire during a connection attempt. The program must get the
// error from the earlier attempts, not the timeout.
func TestReasonOutlastsTheHoldTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const hold = 4 * time.Second
		f := bridgetest.NewFixture(t, publish.Config{Hold: hold}, bridgetest.Zwave)
		defer f.Close()
		synctest.Wait()

		var isAway atomic.Bool
		errAway := errors.New("it is unplugged")
		uses := f.Uses(1, hold)
		resolve := uses.Resolve
		uses.Resolve = func(ctx context.Context, query string) (use.Target, error) {
			if !isAway.Load() {
				return resolve(ctx, query)
			}
			if end, _ := ctx.Deadline(); time.Until(end) >= time.Second {
				return use.Target{}, errAway
			}
			<-ctx.Done()
			return use.Target{}, ctx.Err()
		}

		port, err := client.New(client.Config{Sessions: &uses}).OpenPort(t.Context(), "garage-zwave", client.PortOptions{})
		if err != nil {
			t.Fatal(err)
		}
		defer port.Close()

		isAway.Store(true)
		f.Publisher.EndPeer(identity.NodeID{1}, session.CloseError{Code: session.CodeGone})
		time.AfterFunc(hold-500*time.Millisecond, f.Changed) // triggers one more attempt
		if _, err := port.Read(make([]byte, 1)); !errors.Is(err, errAway) {
			t.Errorf("the read ends with %q, want %q", err, errAway)
		}
	})
}

// TestOpenReturnsConnected checks that OpenPort returns a connected port even if the Opened callback is slow.
func TestOpenReturnsConnected(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := bridgetest.NewFixture(t, publish.Config{}, bridgetest.Zwave)
		defer f.Close()
		synctest.Wait()
		uses := f.Uses(1, time.Minute)
		uses.Opened = func(string, use.Target) { time.Sleep(time.Millisecond) }
		port, err := client.New(client.Config{Sessions: &uses}).OpenPort(t.Context(), "garage-zwave", client.PortOptions{})
		if err != nil {
			t.Fatal(err)
		}
		defer port.Close()
		if state := port.Status().State; state != use.Connected {
			t.Errorf("state = %v, want connected", state)
		}
	})
}

// TestResumeWaitsForASlowPath checks that the resume timeout uses the path's round trip, since a new stream has
// not measured the queueing delay yet.
func TestResumeWaitsForASlowPath(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const roundTrip = 3 * time.Second
		f := bridgetest.NewFixture(t, publish.Config{}, bridgetest.Zwave)
		defer f.Close()
		synctest.Wait()

		uses := f.Uses(1, session.DefaultHold)
		resolve, dial := uses.Resolve, uses.Dial
		uses.Resolve = func(ctx context.Context, query string) (use.Target, error) {
			target, err := resolve(ctx, query)
			target.RoundTrip = roundTrip
			return target, err
		}
		uses.Dial = func(ctx context.Context, owner identity.NodeID) (net.Conn, error) {
			conn, err := dial(ctx, owner)
			return &lateConn{Conn: conn, late: roundTrip}, err
		}

		port, err := client.New(client.Config{Sessions: &uses}).OpenPort(t.Context(), "garage-zwave", client.PortOptions{})
		if err != nil {
			t.Fatal(err)
		}
		defer port.Close()

		f.Cut()
		time.Sleep(2 * roundTrip)
		if s := port.Status(); s.State != use.Connected || s.Resumed != 1 {
			t.Errorf("status = %+v, want connected after one resume", s)
		}
	})
}

// lateConn delays its first write, but reports the round trip of an idle link.
type lateConn struct {
	net.Conn
	late time.Duration
	once sync.Once
}

func (c *lateConn) RoundTrip() time.Duration { return 100 * time.Millisecond }

func (c *lateConn) Write(p []byte) (int, error) {
	c.once.Do(func() { time.Sleep(c.late) })
	return c.Conn.Write(p)
}
