package streamport

import (
	"log/slog"
	"net"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/serialspan/serialspan/bridge/attach/internal/local"
	"github.com/serialspan/serialspan/bridge/attach/internal/sockport"
	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/bridge/profile"
	"github.com/serialspan/serialspan/mesh/problem"
)

// remoteConn is a connection that only has an address.
type remoteConn struct{ *net.TCPConn }

func (remoteConn) RemoteAddr() net.Addr { return &net.TCPAddr{IP: net.IPv4(192, 0, 2, 1), Port: 7} }

// When clients compete for the device for 20 s, a problem is reported. It clears when the device is free or the
// clients stop competing.
func TestContestIsAProblem(t *testing.T) {
	for want, rivals := range map[string]bool{"client 192.0.2.1:7 has waited 20s": false, "two clients keep taking": true} {
		synctest.Test(t, func(t *testing.T) {
			spec := client.AttachmentSpec{TCP: "127.0.0.1:2000", Busy: profile.BusyRefuse}
			port := New(local.New("a", spec, "", nil, slog.New(slog.DiscardHandler)), nil, nil)
			a := port.arbiter

			for range 4 {
				if all := problem.Texts(port.Problems()); len(all) > 0 {
					t.Fatalf("problems before 20 s = %q, want none", all)
				}
				a.noteContest(&clientConn{Conn: sockport.NewConn(remoteConn{})}, rivals)
				time.Sleep(5 * time.Second)
			}
			if all := problem.Texts(port.Problems()); len(all) != 1 || !strings.HasPrefix(all[0], "attachment 127.0.0.1:2000: "+want) {
				t.Errorf("problems after 20 s = %q, want one with %q", all, want)
			}

			a.turn <- struct{}{}
			if a.release(); rivals {
				time.Sleep(contestGap)
			}
			if all := problem.Texts(port.Problems()); len(all) > 0 {
				t.Errorf("problems after the release = %q, want none", all)
			}
		})
	}
}

// A client retries every second and then gives up. The problem must clear within 5 s, although the device is still
// in use.
func TestContestEndsSoon(t *testing.T) {
	for _, rivals := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			var c contest
			for range 25 {
				time.Sleep(time.Second)
				c.note("192.0.2.1:7", rivals)
			}
			if c.problem().IsZero() {
				t.Error("no problem after 24 s")
			}
			time.Sleep(5 * time.Second)
			if text := c.problem().String(); text != "" {
				t.Errorf("problem 5 s after the last attempt = %q, want none", text)
			}
		})
	}
}

// With busy "refuse", a health check that connects and closes does not count as competing for the device.
func TestHealthCheckIsNoContest(t *testing.T) {
	server, err := net.Listen("unix", filepath.Join(t.TempDir(), "sock"))
	if err != nil {
		t.Fatal(err)
	}
	defer server.Close()

	connect := func() (net.Conn, *clientConn) {
		there, err := net.Dial("unix", server.Addr().String())
		if err != nil {
			t.Fatal(err)
		}
		here, err := server.Accept()
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { there.Close(); here.Close() })
		return there, &clientConn{Conn: sockport.NewConn(here)}
	}

	a := newArbiter(profile.BusyRefuse, slog.New(slog.DiscardHandler))
	_, a.holder = connect()
	for _, isCheck := range []bool{true, false} {
		there, c := connect()
		if isCheck {
			there.Close()
		}
		if err := a.acquire(t.Context(), c); err != errTaken || (a.contest == contest{}) != isCheck {
			t.Errorf("health check %v: acquire = %v with contest %+v, want errTaken, and a contest only for a real client", isCheck, err, a.contest)
		}
	}
}
