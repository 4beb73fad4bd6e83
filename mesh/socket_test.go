package mesh_test

import (
	"context"
	"net/netip"
	"runtime"
	"testing"
	"time"

	"github.com/serialspan/serialspan/mesh"
	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/tests/wait"
)

// After Run returns, a goroutine that is locked to its thread can read from the socket. Programs lock a thread to
// enter a network namespace.
func TestLockedGoroutineReadsTheSocketAfterRun(t *testing.T) {
	store, err := mesh.OpenStore(t.TempDir(), "machine")
	if err != nil {
		t.Fatal(err)
	}
	defer store.Close()
	socket, err := mesh.ListenUDP("127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer socket.Close()
	secret, err := identity.NewSecret()
	if err != nil {
		t.Fatal(err)
	}

	m, err := mesh.New(mesh.Config{
		Store: store, Secret: secret, Name: "a", Socket: socket,
		Addresses: func() ([]netip.Addr, error) { return nil, nil },
	})
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
	defer cancel()
	if err := m.Run(ctx); err != nil {
		t.Fatal(err)
	}

	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	if err := socket.SetReadDeadline(time.Now().Add(wait.Limit)); err != nil {
		t.Fatal(err)
	}
	if err := socket.WriteTo([]byte("hello"), socket.LocalAddr(), netip.Addr{}); err != nil {
		t.Fatal(err)
	}
	buf := make([]byte, 16)
	if n, _, _, _, err := socket.ReadFrom(buf); string(buf[:n]) != "hello" || err != nil {
		t.Errorf("ReadFrom = %q, %v; want \"hello\"", buf[:n], err)
	}
}
