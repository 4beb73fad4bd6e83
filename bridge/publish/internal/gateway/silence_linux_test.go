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

	"github.com/serialspan/serialspan/tests/need"
	"github.com/serialspan/serialspan/tests/wait"
)

type switchedKeeper struct{ isOn atomic.Bool }

func (k *switchedKeeper) MayKeep() bool              { return k.isOn.Load() }
func (*switchedKeeper) KeepFor(Outage) time.Duration { return time.Hour }
func (*switchedKeeper) KeepingChanged()              {}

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

// setDeaf makes conn drop all incoming packets, or receive them again.
func setDeaf(t *testing.T, conn net.Conn, isDeaf bool) {
	t.Helper()
	var err error
	controlTCP(conn, func(fd uintptr) {
		if isDeaf {
			dropAll := unix.SockFprog{Len: 1, Filter: &unix.SockFilter{Code: unix.BPF_RET | unix.BPF_K}}
			err = unix.SetsockoptSockFprog(int(fd), unix.SOL_SOCKET, unix.SO_ATTACH_FILTER, &dropAll)
		} else {
			err = unix.SetsockoptInt(int(fd), unix.SOL_SOCKET, unix.SO_DETACH_FILTER, 0)
		}
	})
	if err != nil {
		t.Fatal(err)
	}
}

func TestProbesOfAFullGatewayLastForTheWholeSilence(t *testing.T) {
	need.NetAdmin(t) // for setDeaf on newer kernels

	const kernelProbes, firstPause = 15, 200 * time.Millisecond
	var total time.Duration
	for i := range kernelProbes + 1 {
		total += min(firstPause<<i, maxProbePause)
	}
	if total < maxSilence {
		t.Errorf("the kernel gives up after %v, want at least %v", total, maxSilence)
	}

	var keeper switchedKeeper
	keeper.isOn.Store(true)
	p, far := loopbackPort(t, &keeper)
	if err := far.(*net.TCPConn).SetReadBuffer(64 << 10); err != nil { // keeps the buffer from growing
		t.Fatal(err)
	}
	wantBackoff := func(want time.Duration) {
		t.Helper()
		wait.For(t, fmt.Sprint("a backoff of ", want), func() error {
			_, _ = p.TryWrite(make([]byte, bufferSize))
			if got, err := millisOption(p, unix.TCP_RTO_MAX_MS); got != want && err == nil { // an older kernel fails
				return fmt.Errorf("it is %v", got)
			}
			return nil
		})
	}

	// The kernel would send data instead of probes into a window that is only nearly closed.
	wait.For(t, "a closed window", func() (err error) {
		_, _ = p.TryWrite(make([]byte, bufferSize))
		var info *unix.TCPInfo
		controlTCP(p.conn, func(fd uintptr) { info, err = unix.GetsockoptTCPInfo(int(fd), unix.IPPROTO_TCP, unix.TCP_INFO) })
		if err == nil && info.Snd_wnd > 0 {
			return fmt.Errorf("it has room for %d bytes", info.Snd_wnd)
		}
		return err
	})
	wantBackoff(maxRetransmitPause)
	setDeaf(t, far, true)
	wantBackoff(maxProbePause)
	setDeaf(t, far, false)
	wantBackoff(maxRetransmitPause)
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
