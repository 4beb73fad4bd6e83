//go:build !portable

package gateway

import (
	"fmt"
	"io"
	"net"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/serialspan/serialspan/tests/wait"
)

type switchedKeeper struct{ isOn atomic.Bool }

func (k *switchedKeeper) MayKeep() bool                      { return k.isOn.Load() }
func (*switchedKeeper) KeepFor(time.Time, int) time.Duration { return time.Hour }
func (*switchedKeeper) KeepingChanged()                      {}

// loopbackPort returns a Port on a real socket, and the gateway's end.
func loopbackPort(t *testing.T, keeper Keeper) (*Port, net.Conn) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer listener.Close()

	near, err := Network{Own: func() []string { return nil }}.Dial(t.Context(), "tcp", listener.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	p := newPort(near, Spec{Keeper: keeper})
	t.Cleanup(func() { _ = p.Close() })
	far, err := listener.Accept()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = far.Close() })
	wait.CloseIfHung(t, "the connection", far)
	return p, far
}

func millisOption(p *Port, option int) (d time.Duration, err error) {
	controlTCP(p.conn, func(fd uintptr) {
		var millis int
		millis, err = unix.GetsockoptInt(int(fd), unix.IPPROTO_TCP, option)
		d = time.Duration(millis) * time.Millisecond
	})
	return d, err
}

func TestKernelTimeoutFollowsTheKeeper(t *testing.T) {
	var keeper switchedKeeper
	p, far := loopbackPort(t, &keeper)
	writeUntil := func(size int, want time.Duration) {
		t.Helper()
		wait.For(t, fmt.Sprint("a timeout of ", want), func() error {
			_, _ = p.TryWrite(make([]byte, size))
			if got, err := millisOption(p, unix.TCP_USER_TIMEOUT); got != want || err != nil {
				return fmt.Errorf("it is %v, %v", got, err)
			}
			return nil
		})
	}

	if got, err := millisOption(p, unix.TCP_RTO_MAX_MS); err == nil && got != 5*time.Second { // an older kernel fails
		t.Errorf("TCP_RTO_MAX_MS is %v, want 5 s", got)
	}
	writeUntil(1, 20*time.Second)
	keeper.isOn.Store(true)
	writeUntil(1, 2*time.Minute)
	writeUntil(bufferSize, 0) // the gateway responds, but its window has closed

	go func() { _, _ = io.Copy(io.Discard, far) }()
	writeUntil(1, 2*time.Minute)
	keeper.isOn.Store(false)
	writeUntil(1, 20*time.Second)
}

func TestCloseDeliversToARespondingGateway(t *testing.T) {
	var keeper switchedKeeper
	keeper.isOn.Store(true)
	p, far := loopbackPort(t, &keeper)
	if _, err := p.Write([]byte("last")); err != nil {
		t.Fatal(err)
	}
	wait.For(t, "the longer timeout", func() error {
		if got, err := millisOption(p, unix.TCP_USER_TIMEOUT); got != maxSilence {
			return fmt.Errorf("it is %v, %v", got, err)
		}
		return nil
	})

	_ = p.Close()
	if got, err := io.ReadAll(far); string(got) != "last" || err != nil {
		t.Errorf("the gateway has read %q, %v; want %q and an orderly close", got, err, "last")
	}
}
