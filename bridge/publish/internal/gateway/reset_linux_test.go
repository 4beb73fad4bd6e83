package gateway

import (
	"errors"
	"net"
	"syscall"
	"testing"

	"github.com/serialspan/serialspan/tests/wait"
)

// After a plain close, the kernel would go on sending the bytes that the gateway has not acknowledged.
func TestResetAbortsTheConnection(t *testing.T) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer listener.Close()

	near, err := net.Dial("tcp", listener.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	p := newPort(near, Spec{})
	defer p.Close()
	far, err := listener.Accept()
	if err != nil {
		t.Fatal(err)
	}
	wait.CloseIfHung(t, "the connection", far)
	defer far.Close()

	p.Reset()
	if _, err := far.Read(make([]byte, 1)); !errors.Is(err, syscall.ECONNRESET) {
		t.Errorf("the gateway reads %v, want a reset", err)
	}
}
