package kubespan

import (
	"encoding/binary"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/mdlayher/netlink"
	"golang.org/x/sys/unix"
)

const (
	// skipStatsFlag is RTEXT_FILTER_SKIP_STATS of linux/rtnetlink.h.
	skipStatsFlag = 1 << 3
	// dumpTries is how many times we try to read a table that changes while it is being read.
	dumpTries = 4
	// responseTimeout is only a safeguard. The kernel normally responds before the send call returns.
	responseTimeout = 2 * time.Second
)

// rtnetlink queries the kernel for links, addresses, rules and routes. It opens its socket on first
// use. It is not safe for concurrent use.
type rtnetlink struct {
	conn *netlink.Conn // nil while the socket is closed
}

func (n *rtnetlink) open() error {
	if n.conn != nil {
		return nil
	}
	conn, err := netlink.Dial(unix.NETLINK_ROUTE, nil)
	if err != nil {
		return err
	}
	// Kernels before 4.20 do not support strict checking, and return more than was requested. That is
	// harmless, because we filter the results anyway.
	_ = conn.SetOption(netlink.GetStrictCheck, true)
	n.conn = conn
	return nil
}

func (n *rtnetlink) close() {
	if n.conn != nil {
		_ = n.conn.Close()
		n.conn = nil
	}
}

// link returns the link with the given name. ok is false if there is none.
func (n *rtnetlink) link(name string) (l link, ok bool, err error) {
	attributes := netlink.NewAttributeEncoder()
	attributes.String(unix.IFLA_IFNAME, name)
	attributes.Uint32(unix.IFLA_EXT_MASK, skipStatsFlag)
	response, err := n.request(unix.RTM_GETLINK, 0, make([]byte, unix.SizeofIfInfomsg), attributes)
	switch {
	case errors.Is(err, unix.ENODEV):
		return link{}, false, nil
	case err != nil || len(response) == 0:
		return link{}, false, err
	}
	l, err = parseLink(response[0].Data)
	if l.name != name { // the kernel also matches alternative names
		return link{}, false, err
	}
	return l, true, err
}

// addresses returns the IPv6 addresses of a link.
func (n *rtnetlink) addresses(index int) ([]netip.Prefix, error) {
	header := make([]byte, unix.SizeofIfAddrmsg)
	header[0] = unix.AF_INET6
	binary.NativeEndian.PutUint32(header[4:], uint32(index))
	response, err := n.dump(unix.RTM_GETADDR, header)
	if err != nil {
		return nil, err
	}
	var all []netip.Prefix
	for _, m := range response {
		on, address, err := parseAddress(m.Data)
		if err != nil {
			return nil, err
		}
		if on == index && address.IsValid() {
			all = append(all, address)
		}
	}
	return all, nil
}

// rule reports whether Talos's routing rule for IPv4 or IPv6 exists.
func (n *rtnetlink) rule() (bool, error) {
	for _, family := range []byte{unix.AF_INET, unix.AF_INET6} {
		header := make([]byte, ruleHeaderLen)
		header[0] = family
		response, err := n.dump(unix.RTM_GETRULE, header)
		if err != nil && !errors.Is(err, unix.EAFNOSUPPORT) && !errors.Is(err, unix.EOPNOTSUPP) {
			return false, err
		}
		for _, m := range response {
			if found, err := isTalosRule(m.Data); found || err != nil {
				return found, err
			}
		}
	}
	return false, nil
}

// route returns the index of the outgoing link for packets with this mark and destination. It returns 0
// if there is no route.
func (n *rtnetlink) route(to netip.Addr, mark uint32) (index int, err error) {
	header := make([]byte, unix.SizeofRtMsg)
	header[0] = unix.AF_INET
	header[1] = byte(to.BitLen())
	if to.Is6() {
		header[0] = unix.AF_INET6
	}
	attributes := netlink.NewAttributeEncoder()
	attributes.Bytes(unix.RTA_DST, to.AsSlice())
	attributes.Uint32(unix.RTA_MARK, mark)
	response, err := n.request(unix.RTM_GETROUTE, 0, header, attributes)
	var errno syscall.Errno
	switch {
	case errors.As(err, &errno):
		return 0, nil // there is no route: ENETUNREACH or a similar error
	case err != nil || len(response) == 0:
		return 0, err
	}
	return parseRoute(response[0].Data)
}

// tunnelKinds are the link kinds that encapsulate packets.
var tunnelKinds = map[string]bool{
	"wireguard": true, "tun": true, "ipip": true, "sit": true, "gre": true, "ip6gre": true, "ip6tnl": true, "vti": true, "vti6": true, "xfrm": true,
}

// tunnel looks up the route to an address for packets that bypass the KubeSpan. It returns the name of
// the outgoing link if that is a tunnel, and otherwise "".
func (n *rtnetlink) tunnel(to netip.Addr) (string, error) {
	index, err := n.route(to, bypassMark)
	if err != nil || index == 0 {
		return "", err
	}
	header := make([]byte, unix.SizeofIfInfomsg)
	binary.NativeEndian.PutUint32(header[4:], uint32(index))
	response, err := n.request(unix.RTM_GETLINK, 0, header, netlink.NewAttributeEncoder())
	if err != nil || len(response) == 0 {
		return "", err
	}
	l, err := parseLink(response[0].Data)
	if err != nil || !tunnelKinds[l.kind] {
		return "", err
	}
	return l.name, nil
}

var errChanging = errors.New("table is changing too fast")

// dump reads a whole table.
func (n *rtnetlink) dump(kind netlink.HeaderType, header []byte) ([]netlink.Message, error) {
	for range dumpTries {
		response, err := n.request(kind, netlink.Dump, header, netlink.NewAttributeEncoder())
		if err != nil || !slices.ContainsFunc(response, func(m netlink.Message) bool { return m.Header.Flags&netlink.DumpInterrupted != 0 }) {
			return response, err
		}
	}
	return nil, errChanging
}

// request sends a request and returns the response. If the kernel rejects the request, the error wraps
// its error number.
func (n *rtnetlink) request(
	kind netlink.HeaderType, flags netlink.HeaderFlags, header []byte, attributes *netlink.AttributeEncoder,
) ([]netlink.Message, error) {
	if err := n.open(); err != nil {
		return nil, err
	}
	encoded, err := attributes.Encode()
	if err != nil {
		return nil, err
	}

	_ = n.conn.SetReadDeadline(time.Now().Add(responseTimeout)) // fails only on a closed socket, and then Execute fails too
	response, err := n.conn.Execute(netlink.Message{
		Header: netlink.Header{Type: kind, Flags: netlink.Request | flags},
		Data:   append(header, encoded...),
	})
	var failed *netlink.OpError
	if err != nil && !(errors.As(err, &failed) && failed.Sequence != 0) {
		// The error did not come from the kernel, so a response may still arrive. Close the socket, so
		// that no later request receives it.
		n.close()
		return nil, fmt.Errorf("query rtnetlink: %w", err)
	}
	return response, err
}

// notifications is a socket on which the kernel reports changes to links and addresses.
type notifications struct {
	conn  *netlink.Conn
	name  string       // name of the watched link
	index atomic.Int64 // index of the watched link; 0 if it does not exist
}

func newNotifications(name string) (*notifications, error) {
	conn, err := netlink.Dial(unix.NETLINK_ROUTE, &netlink.Config{Groups: unix.RTMGRP_LINK | unix.RTMGRP_IPV6_IFADDR})
	if err != nil {
		return nil, err
	}
	return &notifications{conn: conn, name: name}, nil
}

// next waits for notifications, and reports whether any of them concerns the watched link. After an
// error, such as the one that close causes, no more notifications arrive.
func (n *notifications) next() (bool, error) {
	all, err := n.conn.Receive()
	if errors.Is(err, unix.ENOBUFS) { // the queue has overflowed, so anything may have changed
		return true, nil
	}
	return slices.ContainsFunc(all, n.concernsUs), err
}

func (n *notifications) concernsUs(m netlink.Message) bool {
	var (
		index int
		name  string
		err   error
	)
	switch m.Header.Type {
	case unix.RTM_NEWLINK, unix.RTM_DELLINK:
		var l link
		l, err = parseLink(m.Data)
		index, name = l.index, l.name
	case unix.RTM_NEWADDR, unix.RTM_DELADDR:
		index, _, err = parseAddress(m.Data)
	default:
		return false
	}
	hasOurIndex := index != 0 && index == int(n.index.Load())
	// A message that cannot be parsed might concern our link.
	return err != nil || name == n.name || hasOurIndex
}

func (n *notifications) close() { _ = n.conn.Close() }
