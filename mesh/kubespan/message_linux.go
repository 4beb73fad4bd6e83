package kubespan

import (
	"encoding/binary"
	"errors"
	"net/netip"

	"github.com/mdlayher/netlink"
	"golang.org/x/sys/unix"
)

// The message layouts are described in rtnetlink(7), and use native byte order. Each message has a
// type-specific header, followed by attributes. The comments below list the header fields with their
// sizes in bytes.

var errMessage = errors.New("malformed rtnetlink message")

// visitAttributes skips the first header bytes of data, and calls visit for each attribute that
// follows.
func visitAttributes(data []byte, header int, visit func(*netlink.AttributeDecoder)) error {
	if len(data) < header {
		return errMessage
	}
	d, err := netlink.NewAttributeDecoder(data[header:])
	if err != nil {
		return err
	}
	for d.Next() {
		visit(d)
	}
	return d.Err()
}

// parseLink reads struct ifinfomsg: family (1), padding (1), type (2), index (4), flags (4),
// change (4).
func parseLink(data []byte) (link, error) {
	var l link
	err := visitAttributes(data, unix.SizeofIfInfomsg, func(d *netlink.AttributeDecoder) {
		switch d.Type() {
		case unix.IFLA_IFNAME:
			l.name = d.String()
		case unix.IFLA_MTU:
			l.mtu = int(d.Uint32())
		case unix.IFLA_OPERSTATE:
			l.oper = d.Uint8()
		case unix.IFLA_LINKINFO:
			d.Nested(func(info *netlink.AttributeDecoder) error {
				for info.Next() {
					if info.Type() == unix.IFLA_INFO_KIND {
						l.kind = info.String()
					}
				}
				return nil
			})
		}
	})
	if err != nil {
		return link{}, err
	}

	l.index = int(binary.NativeEndian.Uint32(data[4:]))
	return l, nil
}

// parseAddress reads struct ifaddrmsg: family (1), prefix length (1), flags (1), scope (1),
// index of the link (4). On a point-to-point link IFA_ADDRESS is the address of the other
// end, and IFA_LOCAL is ours.
func parseAddress(data []byte) (link int, _ netip.Prefix, _ error) {
	var local, address netip.Addr
	err := visitAttributes(data, unix.SizeofIfAddrmsg, func(d *netlink.AttributeDecoder) {
		switch d.Type() {
		case unix.IFA_LOCAL:
			local, _ = netip.AddrFromSlice(d.Bytes())
		case unix.IFA_ADDRESS:
			address, _ = netip.AddrFromSlice(d.Bytes())
		}
	})
	if err != nil {
		return 0, netip.Prefix{}, err
	}
	if !local.IsValid() {
		local = address
	}
	return int(binary.NativeEndian.Uint32(data[4:])), netip.PrefixFrom(local, int(data[1])), nil
}

// These constants come from linux/fib_rules.h. golang.org/x/sys/unix does not define them.
const (
	ruleHeaderLen = 12
	fraFwmark     = 10
	fraTable      = 15
	fraFwmask     = 16
)

// isTalosRule reports whether a struct fib_rule_hdr message describes Talos's routing rule. It compares
// the mark and the table, but not the priority, which varies in older versions of Talos.
func isTalosRule(data []byte) (bool, error) {
	var mark, mask, table uint32
	err := visitAttributes(data, ruleHeaderLen, func(d *netlink.AttributeDecoder) {
		switch d.Type() {
		case fraFwmark:
			mark = d.Uint32()
		case fraFwmask:
			mask = d.Uint32()
		case fraTable:
			table = d.Uint32()
		}
	})
	return mark == forceMark && mask == forceMask && table == forceTable, err
}

// parseRoute reads struct rtmsg, and returns the index of the route's outgoing link.
func parseRoute(data []byte) (link int, err error) {
	err = visitAttributes(data, unix.SizeofRtMsg, func(d *netlink.AttributeDecoder) {
		if d.Type() == unix.RTA_OIF {
			link = int(d.Uint32())
		}
	})
	return link, err
}
