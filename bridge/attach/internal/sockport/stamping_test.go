package sockport_test

import (
	"context"
	"io"
	"log/slog"
	"net"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"github.com/serialspan/serialspan/bridge/attach/internal/local"
	"github.com/serialspan/serialspan/bridge/attach/internal/sockport"
	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/tests/wait"
)

// In an outage, three scripts each send a command to a port with one slot. The first holds the slot, the second waits
// for it, and the third waits in the kernel's accept queue. That wait must count towards the age of its command.
func TestCommandAgesInAcceptQueue(t *testing.T) {
	path := filepath.Join(t.TempDir(), "s")
	socket, err := net.Listen("unix", path)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = socket.Close() })

	a := local.New("a", client.AttachmentSpec{Unix: client.File{Link: path}}, "", nil, slog.New(slog.DiscardHandler))
	a.Clock.BeginOutage(0)
	for _, command := range []string{"first", "second", "unlock"} {
		sendAndClose(t, path, command)
	}

	holder := make(chan *sockport.Conn, 1)
	unlockAge := make(chan time.Duration, 1)
	held, release := context.WithCancel(t.Context())
	defer release()
	serve := func(_ context.Context, c *sockport.Conn) error {
		command := make([]byte, 16)
		n, written, err := c.ReadStamped(command)
		switch string(command[:n]) {
		case "first":
			holder <- c
			<-held.Done()
		case "unlock":
			unlockAge <- written.OutageAge()
		}
		return err
	}

	open := func(context.Context) (net.Listener, error) { return socket, nil }
	var workers sync.WaitGroup
	t.Cleanup(workers.Wait)
	workers.Go(func() { sockport.New(a, open, 1, nil).Run(t.Context(), &workers, serve) })

	const queued = 200 * time.Millisecond // the kernel's queue needs real time
	first := wait.Receive(t, "the first script is served", holder)
	wait.Until(t, "the second script waits for the slot", first.IsSlotNeeded)
	time.Sleep(queued)
	release()

	if got := wait.Receive(t, "the third script is served", unlockAge); got < queued {
		t.Errorf("the age of the third command is %v, want at least %v", got, queued)
	}
}

func sendAndClose(t *testing.T, path, command string) {
	t.Helper()
	conn, err := net.Dial("unix", path)
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()

	if _, err := io.WriteString(conn, command); err != nil {
		t.Fatal(err)
	}
}
