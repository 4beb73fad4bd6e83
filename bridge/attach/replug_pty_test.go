package attach_test

import (
	"context"
	"errors"
	"io"
	"net"
	"os"
	"path/filepath"
	"sync"
	"testing"

	"github.com/serialspan/serialspan/bridge/attach"
	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/bridge/internal/bridgetest"
	"github.com/serialspan/serialspan/bridge/profile"
	"github.com/serialspan/serialspan/bridge/publish"
	"github.com/serialspan/serialspan/bridge/use"
	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/tests/wait"
)

// A real tty disappears during a session and comes back under a different path. The same session must continue.
func TestReplugPTY(t *testing.T) {
	link := filepath.Join(t.TempDir(), "stick")
	plug := func() io.ReadWriteCloser {
		stick, path, err := publish.OpenSimulatedPTY()
		if err != nil {
			t.Fatal(err)
		}
		if err := os.Symlink(path, link); err != nil {
			t.Fatal(err)
		}
		return stick
	}
	stick := plug()

	publisher := publish.New(publish.Config{
		Policy: profile.Policy{Rules: []profile.Rule{{Match: profile.Match{Path: link}, Name: "lab"}}},
		Ports:  publish.Ports{Discover: func() ([]profile.Candidate, error) { return nil, nil }},
	})
	ctx, cancel := context.WithTimeout(context.Background(), wait.Limit)
	defer cancel()
	var running sync.WaitGroup
	defer running.Wait()
	defer cancel()
	consumer := bridgetest.ClientOf(attach.Config{
		Resolve: func(context.Context, string) (use.Target, error) {
			return use.Target{Owner: bridgetest.Owner, Device: "lab"}, nil
		},
		Dial: func(context.Context, identity.NodeID) (net.Conn, error) {
			x, y := bridgetest.NewStreams(65536)
			running.Go(func() { _ = publisher.Serve(ctx, y, bridgetest.Owner) })
			return x, nil
		},
	})
	running.Go(func() { _ = publisher.Run(ctx) })

	var r io.ReadWriteCloser
	for err := error(io.EOF); err != nil; {
		if r, err = consumer.OpenPort(ctx, "lab", client.PortOptions{}); errors.Is(err, context.DeadlineExceeded) {
			t.Fatal(err)
		}
	}

	exchange := func(down, up string) {
		t.Helper()
		if _, err := stick.Write([]byte(up)); err != nil {
			t.Fatal(err)
		}
		for _, x := range []struct {
			from io.Reader
			want string
		}{{stick, down}, {r, up}} {
			if have, err := bridgetest.ReadExactly(x.from, len(x.want)); err != nil || string(have) != x.want {
				t.Fatalf("read %q, %v, want %q", have, err, x.want)
			}
		}
	}

	if _, err := r.Write([]byte("one")); err != nil {
		t.Fatal(err)
	}
	exchange("one", "uno")

	before := publisher.Sessions()
	if err := errors.Join(os.Remove(link), stick.Close()); err != nil {
		t.Fatal(err)
	}
	if _, err := r.Write([]byte("two")); err != nil {
		t.Fatal(err)
	}

	stick = plug()
	defer func() { _ = stick.Close() }()
	if have, err := bridgetest.ReadExactly(stick, 3); err != nil || string(have) != "two" {
		t.Fatalf("the replugged device got %q, %v, want two", have, err)
	}
	exchange("", "dos")

	// The owner cannot know whether the 3 bytes written just before the unplug arrived, so they may count as lost.
	if after := publisher.Sessions(); len(before) != 1 || len(after) != 1 {
		t.Errorf("got %d sessions before the replug and %d after it, want 1 each", len(before), len(after))
	} else {
		if after[0].ID != before[0].ID {
			t.Errorf("session ID = %v, want it to stay %v", after[0].ID, before[0].ID)
		}
		if after[0].Resumed != 0 {
			t.Errorf("resumed %d times, want 0", after[0].Resumed)
		}
		if after[0].Lost > 3 {
			t.Errorf("lost %d bytes, want at most 3", after[0].Lost)
		}
	}
	_ = r.Close()
}
