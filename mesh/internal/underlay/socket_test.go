package underlay_test

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"os/exec"
	"syscall"
	"testing"
	"time"

	"github.com/serialspan/serialspan/mesh/internal/underlay"
	"github.com/serialspan/serialspan/tests/need"
	"github.com/serialspan/serialspan/tests/wait"
)

func open(t *testing.T, address string) *underlay.Socket {
	t.Helper()
	s, err := underlay.Listen(address)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { s.Close() })
	if err := s.SetReadDeadline(time.Now().Add(wait.Limit)); err != nil {
		t.Fatal(err)
	}
	return s
}

// A wildcard socket replies from the address that received the datagram. The test relies on all of 127.0.0.0/8
// being local on Linux.
func TestReplyLeavesFromTheSameAddress(t *testing.T) {
	loopback, err := net.InterfaceByName("lo")
	if err != nil {
		t.Fatal(err)
	}

	for _, listen := range []string{":0", "0.0.0.0:0"} {
		t.Run(listen, func(t *testing.T) {
			server := open(t, listen)
			client := open(t, "127.0.0.1:0")
			for _, target := range []string{"127.0.0.1", "127.7.7.7"} {
				to := netip.AddrPortFrom(netip.MustParseAddr(target), server.LocalAddr().Port())
				if err := client.WriteTo([]byte("hello"), to, netip.Addr{}); err != nil {
					t.Fatal(err)
				}

				buf := make([]byte, 100)
				n, from, local, link, err := server.ReadFrom(buf)
				if err != nil || string(buf[:n]) != "hello" {
					t.Fatalf("server read %q, %v; want hello", buf[:n], err)
				}
				if from != client.LocalAddr() {
					t.Fatalf("source address = %v, want %v", from, client.LocalAddr())
				}
				if local.String() != target || link != loopback.Index {
					t.Fatalf("received at %v on interface %d, want %v on %d", local, link, target, loopback.Index)
				}

				if err := server.WriteTo([]byte("answer"), from, local); err != nil {
					t.Fatal(err)
				}
				n, from, _, _, err = client.ReadFrom(buf)
				if err != nil || string(buf[:n]) != "answer" || from != to {
					t.Fatalf("client read %q from %v, %v; want answer from %v", buf[:n], from, err, to)
				}
			}
		})
	}
}

func TestSourceAddressThatHasGone(t *testing.T) {
	server, client := open(t, ":0"), open(t, "127.0.0.1:0")
	gone := netip.MustParseAddr("192.0.2.77") // in TEST-NET-1, so not a local address
	if err := server.WriteTo([]byte("x"), client.LocalAddr(), gone); err != nil {
		t.Fatalf("write pinned to an address that is not ours: %v; want it sent anyway", err)
	}
	if err := server.WriteFrom([]byte("y"), client.LocalAddr(), gone); err == nil {
		t.Error("sent from an address that is not ours")
	}
	if n, _, _, _, err := client.ReadFrom(make([]byte, 10)); n != 1 || err != nil {
		t.Fatalf("read %d, %v; want the datagram", n, err)
	}
}

func TestPortTaken(t *testing.T) {
	s := open(t, "127.0.0.1:0")
	_, err := underlay.Listen(s.LocalAddr().String())
	if !errors.Is(err, syscall.EADDRINUSE) {
		t.Fatalf("second listen: %v; want EADDRINUSE", err)
	}
}

// A socket that another program has aborted still receives at its port.
func TestAbortedSocketHearsAgain(t *testing.T) {
	need.NetAdmin(t) // without it, ss succeeds but aborts nothing
	server, client := open(t, ":0"), open(t, "127.0.0.1:0")
	port := server.LocalAddr().Port()
	if out, err := exec.Command("ss", "--kill", "--udp", "--all", fmt.Sprintf("sport = %d", port)).CombinedOutput(); err != nil {
		t.Skipf("ss cannot abort sockets here: %v: %s", err, out)
	}
	buf := make([]byte, 10)
	if _, _, _, _, err := server.ReadFrom(buf); !errors.Is(err, syscall.ECONNABORTED) {
		t.Skipf("the kernel does not abort sockets for this user: read gave %v", err)
	}
	if err := client.WriteTo([]byte("x"), netip.AddrPortFrom(netip.MustParseAddr("127.0.0.1"), port), netip.Addr{}); err != nil {
		t.Fatal(err)
	}
	if n, _, _, _, err := server.ReadFrom(buf); n != 1 || err != nil {
		t.Errorf("read %d, %v; want the datagram", n, err)
	}
}

func TestCloseUnblocksReader(t *testing.T) {
	s := open(t, "127.0.0.1:0")
	done := make(chan error, 1)
	go func() {
		_, _, _, _, err := s.ReadFrom(make([]byte, 10))
		done <- err
	}()
	s.Close()
	if err := wait.Receive(t, "the goroutine to end", done); !errors.Is(err, net.ErrClosed) {
		t.Fatalf("reader got %v; want net.ErrClosed", err)
	}
}

func TestReadDeadline(t *testing.T) {
	s := open(t, "127.0.0.1:0")
	s.SetReadDeadline(time.Now().Add(-time.Second))
	if _, _, _, _, err := s.ReadFrom(make([]byte, 10)); !errors.Is(err, os.ErrDeadlineExceeded) {
		t.Fatalf("ReadFrom after the deadline = %v, want os.ErrDeadlineExceeded", err)
	}
}

func TestPathMTU(t *testing.T) {
	loopback, err := net.InterfaceByName("lo")
	if err != nil {
		t.Fatal(err)
	}

	s := open(t, ":0")
	const longest = 1<<16 - 1 // maximum size of an IPv4 packet
	for to, want := range map[string]int{
		"127.0.0.1:9": min(loopback.MTU, longest), "[::ffff:127.0.0.1]:9": min(loopback.MTU, longest), "[::1]:9": loopback.MTU,
	} {
		t.Run(to, func(t *testing.T) {
			if netip.MustParseAddrPort(to).Addr() == netip.IPv6Loopback() {
				need.IPv6(t)
			}
			if have, err := s.PathMTU(netip.MustParseAddrPort(to)); err != nil || have != want {
				t.Errorf("PathMTU(%s) = %d, %v; want %d", to, have, err, want)
			}
		})
	}

	if have, err := s.PathMTU(netip.MustParseAddrPort("255.255.255.255:9")); err == nil {
		t.Errorf("PathMTU of the broadcast address = %d, want an error", have)
	}
}

func TestSourceFor(t *testing.T) {
	got, err := open(t, ":0").SourceFor(netip.MustParseAddrPort("[::ffff:127.0.0.1]:9"))
	if want := netip.MustParseAddr("127.0.0.1"); got != want || err != nil {
		t.Errorf("SourceFor = %v, %v; want %v", got, err, want)
	}
}
