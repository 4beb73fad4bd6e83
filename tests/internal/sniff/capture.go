// Package sniff captures the packets of a lab host, and searches them for values that must not be readable.
// It reassembles TCP streams and unmasks WebSocket frames, so that neither can hide a value. It decrypts
// nothing, and starts no goroutine.
package sniff

import (
	"bytes"
	"encoding/binary"
	"errors"
	"net"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/serialspan/serialspan/tests/internal/lab"
)

const (
	// socketBuffer lets the kernel hold all packets of a test, so a busy machine loses none.
	socketBuffer = 64 << 20
	// maxPacket allows for segmentation offload, which makes packets larger than the MTU.
	maxPacket = 128 << 10
)

// Capture records what one interface sends and receives, until the test ends. It is not safe for
// concurrent use.
type Capture struct {
	// Name identifies the interface and its host in messages.
	Name string

	tb      testing.TB
	socket  int
	packets []Packet
}

// Start begins to capture all protocols on an interface of a host. See packet(7).
func Start(tb testing.TB, host *lab.Host, device string) *Capture {
	tb.Helper()
	c := &Capture{Name: device + " of " + host.Name, tb: tb}

	err := host.Do(func() error {
		link, err := net.InterfaceByName(device)
		if err != nil {
			return err
		}

		// With protocol 0, the socket receives nothing until it is bound to the interface.
		c.socket, err = unix.Socket(unix.AF_PACKET, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC|unix.SOCK_NONBLOCK, 0)
		if err != nil {
			return err
		}
		tb.Cleanup(func() { _ = unix.Close(c.socket) })

		if err := unix.SetsockoptInt(c.socket, unix.SOL_SOCKET, unix.SO_RCVBUFFORCE, socketBuffer); err != nil {
			return err
		}

		allProtocols := binary.NativeEndian.Uint16([]byte{0, unix.ETH_P_ALL}) // in network byte order
		return unix.Bind(c.socket, &unix.SockaddrLinklayer{Protocol: allProtocols, Ifindex: link.Index})
	})
	if err != nil {
		tb.Fatalf("capture %s: %v", c.Name, err)
	}
	return c
}

// Packets returns all packets since Start. It fails the test if any was dropped or truncated.
func (c *Capture) Packets() []Packet {
	c.tb.Helper()

	buffer := make([]byte, maxPacket)
	for {
		size, _, err := unix.Recvfrom(c.socket, buffer, unix.MSG_TRUNC)
		if errors.Is(err, unix.EAGAIN) {
			break
		}
		if err != nil {
			c.tb.Fatalf("read the capture of %s: %v", c.Name, err)
		}
		if size > len(buffer) {
			c.tb.Fatalf("the capture of %s truncated a packet of %d bytes", c.Name, size)
		}
		c.packets = append(c.packets, parsePacket(bytes.Clone(buffer[:size])))
	}

	stats, err := unix.GetsockoptTpacketStats(c.socket, unix.SOL_PACKET, unix.PACKET_STATISTICS)
	if err != nil {
		c.tb.Fatalf("read the capture statistics of %s: %v", c.Name, err)
	}
	if stats.Drops > 0 {
		c.tb.Fatalf("the capture of %s dropped %d packets, want 0", c.Name, stats.Drops)
	}
	return c.packets
}

// Contents returns all packets, followed by the TCP streams and WebSocket frames that they carry. It fails
// the test if part of a stream is missing.
func (c *Capture) Contents() []Packet {
	c.tb.Helper()
	all, err := contents(c.Packets())
	if err != nil {
		c.tb.Fatalf("decode the capture of %s: %v", c.Name, err)
	}
	return all
}
