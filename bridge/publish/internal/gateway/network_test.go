package gateway_test

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"go.uber.org/goleak"

	"github.com/serialspan/serialspan/bridge/profile"
	"github.com/serialspan/serialspan/bridge/publish/internal/gateway"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// TestLoops checks that connecting to a gateway fails with ErrLoop if its address is one of the agent's own
// listeners.
func TestLoops(t *testing.T) {
	socket, link := filepath.Join(t.TempDir(), "s"), filepath.Join(t.TempDir(), "link")
	var port int
	for network, address := range map[string]string{"tcp": "127.0.0.1:0", "unix": socket} {
		l, err := net.Listen(network, address)
		if err != nil {
			t.Fatal(err)
		}
		defer l.Close()
		if at, ok := l.Addr().(*net.TCPAddr); ok {
			port = at.Port
		}
	}
	if err := os.Symlink(socket, link); err != nil {
		t.Fatal(err)
	}

	for _, row := range []struct {
		to, own string
		isLoop  bool
	}{
		{"tcp://127.0.0.1:PORT", "127.0.0.1:PORT", true},
		{"rfc2217://127.0.0.1:PORT", ":PORT", true},
		{"tcp://[::ffff:127.0.0.1]:PORT", "0.0.0.0:PORT", true},
		{"tcp://localhost:PORT", "[::]:PORT", true},
		{"unix:" + link, socket, true},
		{"tcp://127.0.0.1:PORT", "127.0.0.2:PORT", false},
		{"tcp://127.0.0.1:PORT", "127.0.0.1:1", false},
		{"unix:" + link, socket + "2", false},
	} {
		fill := strings.NewReplacer("PORT", fmt.Sprint(port)).Replace
		g, err := profile.ParseGateway(fill(row.to))
		if err != nil {
			t.Fatal(err)
		}

		network := gateway.Network{Own: func() []string { return []string{fill(row.own)} }}
		opened, err := (&gateway.Dialer{Dial: network.Dial}).Open(context.Background(), gateway.Spec{Gateway: g})
		if err == nil {
			_ = opened.Close()
		}
		if errors.Is(err, gateway.ErrLoop) != row.isLoop || (err != nil) != row.isLoop || network.IsLoop(context.Background(), g) != row.isLoop {
			t.Errorf("%s, while the agent listens at %s: %v; want a loop: %v", row.to, row.own, err, row.isLoop)
		}
	}
}
