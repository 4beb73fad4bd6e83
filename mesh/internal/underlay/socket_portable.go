//go:build !linux || portable

package underlay

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"sync"
	"time"

	"github.com/serialspan/serialspan/mesh/internal/pktinfo"
)

// sendTimeout limits how long a write waits for room in the send buffer. Package net has no
// non-blocking write.
const sendTimeout = 100 * time.Millisecond

// Socket is an open UDP socket. It is safe for concurrent use. The caller of Listen
// closes it.
type Socket struct {
	conn    *pktinfo.Conn
	reading sync.Mutex
	mtus    interfaceMTUs
}

func listen(address string) (*Socket, error) {
	socket, err := net.ListenPacket("udp", address)
	if err != nil {
		return nil, err
	}
	conn, err := pktinfo.New(socket.(*net.UDPConn))
	if err != nil {
		return nil, err
	}
	// If these calls fail, the system's default sizes apply.
	_ = conn.SetReadBuffer(socketBuffer)
	_ = conn.SetWriteBuffer(socketBuffer)
	return &Socket{conn: conn}, nil
}

// LocalAddr returns the address the socket is bound to; its IP is unspecified
// for a wildcard socket.
func (s *Socket) LocalAddr() netip.AddrPort {
	return unmapped(s.conn.LocalAddr().(*net.UDPAddr).AddrPort())
}

// Close closes the socket; a blocked ReadFrom returns net.ErrClosed. Later calls do nothing.
func (s *Socket) Close() error {
	if err := s.conn.Close(); !errors.Is(err, net.ErrClosed) {
		return err
	}
	return nil
}

// SetReadDeadline makes ReadFrom fail with os.ErrDeadlineExceeded once t has passed.
func (s *Socket) SetReadDeadline(t time.Time) error { return s.conn.SetReadDeadline(t) }

// Dedicate does nothing; on Linux it saves system calls.
func (*Socket) Dedicate() {}

// Release does nothing; on Linux it undoes Dedicate.
func (*Socket) Release() {}

// ReadFrom waits for one datagram; see pktinfo.Conn.Receive.
func (s *Socket) ReadFrom(b []byte) (n int, from netip.AddrPort, local netip.Addr, link int, err error) {
	s.reading.Lock()
	defer s.reading.Unlock()
	return s.conn.Receive(b)
}

// WriteTo sends one datagram from the given local address. If that address is invalid or no longer
// belongs to this host, the system chooses the source address. If the send buffer stays full for
// sendTimeout, the datagram is lost.
func (s *Socket) WriteTo(b []byte, to netip.AddrPort, local netip.Addr) error {
	// Systems report a vanished local address with different errors, so retry after any error except a
	// timeout.
	err := s.WriteFrom(b, to, local)
	if err != nil && local.IsValid() && !errors.Is(err, os.ErrDeadlineExceeded) {
		return s.WriteFrom(b, to, netip.Addr{})
	}
	return err
}

// WriteFrom sends one datagram from the given local address. Unlike WriteTo, it never falls back to
// another address.
func (s *Socket) WriteFrom(b []byte, to netip.AddrPort, local netip.Addr) error {
	_ = s.conn.SetWriteDeadline(time.Now().Add(sendTimeout)) // fails only after Close, and then Send fails too
	return s.conn.Send(b, unmapped(to), local)
}

// SetMark always fails. Only Linux has firewall marks, and only KubeSpan needs them.
func (s *Socket) SetMark(uint32) error {
	return fmt.Errorf("mark datagrams: %w", errors.ErrUnsupported)
}
