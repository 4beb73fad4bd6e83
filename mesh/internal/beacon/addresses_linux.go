//go:build !portable

package beacon

import (
	"encoding/binary"
	"net/netip"
	"os"
	"syscall"

	"golang.org/x/sys/unix"
)

// linkAddresses returns the addresses of all links, keyed by interface index. It reads them in a single
// request. A Kubernetes host can have hundreds of links, and net.Interface.Addrs would read all
// addresses again for each of them.
//
// Each message in the response to RTM_GETADDR holds a struct ifaddrmsg, followed by attributes. The
// struct consists of family (1 byte), prefix length (1), flags (1), scope (1) and index (4). See
// rtnetlink(7).
func linkAddresses() (map[int][]netip.Prefix, error) {
	table, err := syscall.NetlinkRIB(unix.RTM_GETADDR, unix.AF_UNSPEC)
	if err != nil {
		return nil, os.NewSyscallError("netlinkrib", err)
	}
	messages, err := syscall.ParseNetlinkMessage(table)
	if err != nil {
		return nil, err
	}

	all := make(map[int][]netip.Prefix)
	for _, m := range messages {
		if m.Header.Type != unix.RTM_NEWADDR {
			continue
		}
		attributes, err := syscall.ParseNetlinkRouteAttr(&m)
		if err != nil {
			return nil, err
		}

		index := int(binary.NativeEndian.Uint32(m.Data[4:]))
		for _, a := range attributes {
			if address, ok := netip.AddrFromSlice(a.Value); ok && a.Attr.Type == unix.IFA_ADDRESS {
				all[index] = append(all[index], netip.PrefixFrom(address, int(m.Data[1])))
			}
		}
	}
	return all, nil
}
