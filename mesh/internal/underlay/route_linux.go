//go:build !portable

package underlay

import (
	"net/netip"
	"os"

	"golang.org/x/sys/unix"
)

// connectTo returns a new UDP socket that has the same route to an address as s. It sends no packets. The caller closes it.
func (s *Socket) connectTo(to netip.AddrPort) (fd int, err error) {
	family := unix.AF_INET6
	var address unix.Sockaddr
	if to.Addr().Is4() {
		family = unix.AF_INET
		address = &unix.SockaddrInet4{Port: int(to.Port()), Addr: to.Addr().As4()}
	} else {
		six := &unix.SockaddrInet6{Port: int(to.Port()), Addr: to.Addr().As16()}
		if zone := to.Addr().Zone(); zone != "" {
			six.ZoneId = uint32(s.zones.index(zone))
		}
		address = six
	}

	fd, err = unix.Socket(family, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return 0, os.NewSyscallError("socket", err)
	}
	if mark := s.mark.Load(); mark != 0 { // the route may depend on the mark
		err = os.NewSyscallError("setsockopt SO_MARK", unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_MARK, int(mark)))
	}
	if err == nil {
		err = os.NewSyscallError("connect", unix.Connect(fd, address))
	}
	if err != nil {
		unix.Close(fd)
		return 0, err
	}
	return fd, nil
}

func (s *Socket) sourceFor(to netip.AddrPort) (netip.Addr, error) {
	fd, err := s.connectTo(to)
	if err != nil {
		return netip.Addr{}, err
	}
	defer unix.Close(fd)

	local, err := unix.Getsockname(fd)
	switch local := local.(type) {
	case *unix.SockaddrInet4:
		return netip.AddrFrom4(local.Addr), nil
	case *unix.SockaddrInet6:
		return netip.AddrFrom16(local.Addr), nil
	}
	return netip.Addr{}, os.NewSyscallError("getsockname", err)
}
