package unixsocket_test

import (
	"net"
	"path/filepath"
	"testing"

	"github.com/serialspan/serialspan/bridge/attach/internal/unixsocket"
	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/bridge/internal/kernel/pty"
	"github.com/serialspan/serialspan/bridge/internal/kernel/readable"
)

// A connection in the accept queue must make the listener readable. Otherwise its data would count as fresh after
// the agent was paused.
func TestWaitingClientIsVisible(t *testing.T) {
	path := filepath.Join(t.TempDir(), "s")
	listener, err := unixsocket.Listen(pty.Link{Path: path}, &client.File{Link: path})
	if err != nil {
		t.Fatal(err)
	}
	defer listener.Close()
	if readable.Now(listener) {
		t.Error("the listener is readable without a client")
	}

	conn, err := net.Dial("unix", path)
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	if !readable.Now(listener) {
		t.Error("the listener is not readable although a client waits")
	}
}
