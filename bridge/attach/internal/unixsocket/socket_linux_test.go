package unixsocket_test

import (
	"net"
	"path/filepath"
	"testing"

	"github.com/serialspan/serialspan/bridge/attach/internal/unixsocket"
	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/bridge/internal/pty"
	"github.com/serialspan/serialspan/bridge/internal/readable"
)

// A client that is not accepted yet must be visible. Otherwise its bytes would count as fresh after a pause.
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
