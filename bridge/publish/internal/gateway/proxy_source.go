package gateway

import (
	"context"
	"errors"
	"hash/crc32"
	"net"
	"os"
	"slices"
	"time"
)

const (
	// firstSource and sourceRange bound the local ports. They lie above those that Linux assigns.
	firstSource, sourceRange = 61000, 4096
	// sourceCount is the number of local ports for each gateway. One is not enough, because it is busy for a minute
	// after an orderly close.
	sourceCount = 4
	// remnantTimeout allows for one retransmission of the SYN.
	remnantTimeout = 1500 * time.Millisecond
)

// sourcePorts chooses the local ports of the connections to one port of an ESPHome device.
//
// The device keeps a port for a vanished client for 150 s. That client is this host if a reset was lost in an outage, or
// if the host has lost power. A dial from the same local port ends such a remnant: the device acknowledges the old
// connection, and the kernel responds with a reset. The local ports follow from the address, so a new process knows them.
type sourcePorts struct {
	all      []int
	next     int   // index in all
	suspects []int // the ports that a remnant may have
}

type sourceKey struct{}

// sourceOf returns the local address from which to dial, or nil for any.
func sourceOf(ctx context.Context) net.Addr {
	if port, ok := ctx.Value(sourceKey{}).(int); ok {
		return &net.TCPAddr{Port: port}
	}
	return nil
}

// connect dials from the next local port that is free. If none is, the kernel chooses one.
func (s *sourcePorts) connect(ctx context.Context, d *Dialer, spec Spec) (net.Conn, error) {
	if s.all == nil {
		first := firstSource + int(crc32.ChecksumIEEE([]byte(spec.Gateway.String()))%(sourceRange/sourceCount))*sourceCount
		for i := range sourceCount {
			s.all = append(s.all, first+i)
		}
		s.suspects = slices.Clone(s.all)
	}

	for range s.all {
		port := s.all[s.next]
		s.next = (s.next + 1) % len(s.all)
		conn, err := d.dial(context.WithValue(ctx, sourceKey{}, port), spec)
		if err == nil {
			return conn, nil
		}
		if call, ok := errors.AsType[*os.SyscallError](err); !ok || call.Syscall != "bind" {
			return nil, dialError(err)
		}
	}
	return d.connect(ctx, spec)
}

// noteHolder records that conn holds the port, so that no earlier connection does.
func (s *sourcePorts) noteHolder(conn net.Conn) {
	s.suspects = nil
	if local, ok := conn.LocalAddr().(*net.TCPAddr); ok {
		s.suspects = []int{local.Port}
	}
}

// endRemnants dials from each port that a remnant may have, and reports whether any dial has succeeded.
func (s *sourcePorts) endRemnants(ctx context.Context, d *Dialer, spec Spec) bool {
	spec.Timeout = remnantTimeout
	before := len(s.suspects)
	s.suspects = slices.DeleteFunc(s.suspects, func(port int) bool {
		conn, err := d.dial(context.WithValue(ctx, sourceKey{}, port), spec)
		if err == nil {
			setLinger(conn, 0)
			_ = conn.Close()
		}
		return err == nil
	})
	return len(s.suspects) < before
}
