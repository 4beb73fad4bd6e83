package sockport_test

import (
	"context"
	"fmt"
	"io"
	"log/slog"
	"net"
	"path/filepath"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/serialspan/serialspan/bridge/attach/internal/local"
	"github.com/serialspan/serialspan/bridge/attach/internal/sockport"
	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/tests/wait"
)

// failing is a listener whose second Accept fails.
type failing struct {
	net.Listener
	err   error
	calls int
}

func (f *failing) Accept() (net.Conn, error) {
	if f.calls++; f.calls == 2 {
		return nil, f.err
	}
	return f.Listener.Accept()
}

// Accept fails with a temporary or a permanent error while a client is connected. Both that client and later ones
// must be served.
func TestPortServesAfterAFailedAccept(t *testing.T) {
	for _, failure := range []error{syscall.EMFILE, syscall.EINVAL} {
		path := filepath.Join(t.TempDir(), "s")
		opened := make(chan struct{}, 2)
		first := failure
		open := func(context.Context) (net.Listener, error) {
			l, err := net.Listen("unix", path)
			if first != nil {
				l, first = &failing{Listener: l, err: first}, nil
			}
			opened <- struct{}{}
			return l, err
		}

		a := local.New("a", client.AttachmentSpec{Unix: client.File{Link: path}}, "", nil, slog.New(slog.DiscardHandler))
		ctx, cancel := context.WithCancel(t.Context())
		var workers sync.WaitGroup
		t.Cleanup(workers.Wait)
		workers.Go(func() {
			sockport.New(a, open, 2, nil).Run(ctx, &workers, func(_ context.Context, c *sockport.Conn) error {
				_, _ = io.Copy(c, c)
				return nil
			})
		})

		var clients []net.Conn
		for i := range 2 {
			if i == 0 || failure == syscall.EINVAL {
				wait.Receive(t, fmt.Sprint("the listener, with ", failure), opened)
			}
			c, err := net.Dial("unix", path)
			if err != nil {
				t.Fatalf("dial with the accept error %v: %v", failure, err)
			}
			t.Cleanup(func() { _ = c.Close() })
			clients = append(clients, c)
		}

		for i, c := range clients {
			_ = c.SetDeadline(time.Now().Add(wait.Limit))
			_, _ = c.Write([]byte{1})
			if _, err := c.Read(make([]byte, 1)); err != nil {
				t.Errorf("with the accept error %v, client %d got no echo: %v", failure, i, err)
			}
		}
		cancel()
	}
}

// Even if its deadline has already passed, as after a stall, Await takes into account what the client has sent.
func TestAwaitAfterAStall(t *testing.T) {
	server, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer server.Close()

	for sent, isAdmitted := range map[string]bool{"": false, "GET / HTTP/1.1\r\n": false, "bytes": true} {
		program, err := net.Dial("tcp", server.Addr().String())
		if err != nil {
			t.Fatal(err)
		}
		_, _ = io.WriteString(program, sent)
		_ = program.Close()

		conn, err := server.Accept()
		if err != nil {
			t.Fatal(err)
		}
		c := sockport.NewConn(conn)
		wait.Until(t, "the close is seen", c.HasClosed)

		if err := c.Await(-time.Second); (err == nil) != isAdmitted || (isAdmitted && !c.HasSentData()) {
			t.Errorf("after %q and a close: Await = %v, HasSentData = %v, want admitted: %v", sent, err, c.HasSentData(), isAdmitted)
		}
		_ = c.Close()
	}
}
