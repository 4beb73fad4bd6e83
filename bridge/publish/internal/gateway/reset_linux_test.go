package gateway

import (
	"context"
	"errors"
	"io"
	"net"
	"slices"
	"sync"
	"syscall"
	"testing"

	"github.com/serialspan/serialspan/bridge/esphome"
	"github.com/serialspan/serialspan/bridge/profile"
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

// Retries must not use up the local ports from which a later process can end a dead connection.
func TestProxyRefusalFreesItsLocalPort(t *testing.T) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	var serving sync.WaitGroup
	defer serving.Wait()
	defer listener.Close()
	serving.Go(func() {
		for far, err := listener.Accept(); err == nil; far, err = listener.Accept() {
			_, _ = far.Write([]byte{0}) // the device does not encrypt
			_, _ = io.Copy(io.Discard, far)
			_ = far.Close()
		}
	})

	var source int
	d := Dialer{Dial: func(ctx context.Context, network, address string) (net.Conn, error) {
		conn, err := Network{Own: func() []string { return nil }}.Dial(ctx, network, address)
		if err == nil {
			source = conn.LocalAddr().(*net.TCPAddr).Port
		}
		return conn, err
	}}
	g := profile.Gateway{Network: "tcp", Address: listener.Addr().String(), ESPHome: true, Port: "bus"}
	for i := range 2 * sourceCount {
		_, err := d.Open(t.Context(), Spec{Gateway: g, Key: esphome.ZeroKey()})
		if !errors.Is(err, esphome.ErrHasNoKey) || !slices.Contains(d.sources.all, source) {
			t.Fatalf("dial %d from port %d returned %v, want a refusal on one of the ports %v", i, source, err, d.sources.all)
		}
	}
}
