package ser2net

import (
	"cmp"
	"errors"
	"fmt"
	"net/netip"
	"path"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/serialspan/serialspan/bridge/client"
)

// listener is an endpoint that clients connect to: a TCP address or a UNIX socket.
type listener struct {
	address    netip.AddrPort
	only6      bool           // ser2net accepted only IPv6 clients at [::], but an attachment accepts IPv4 too
	from       []netip.Prefix // the clients that may connect; empty allows all
	socket     string
	accessKeys string // the socket's mode, owner and group, as YAML keys
}

func (l listener) String() string {
	if l.socket != "" {
		return l.socket
	}
	return l.address.String()
}

// overlaps reports whether two listeners of one port number cannot both be open.
func (l listener) overlaps(other listener) bool {
	covers := func(a, b netip.Addr) bool {
		if a == b {
			return true
		}
		return a.IsUnspecified() && (a.Is6() || b.Is4())
	}
	return covers(l.address.Addr(), other.address.Addr()) || covers(other.address.Addr(), l.address.Addr())
}

// maxAddresses is the number of addresses that one accepter may have.
const maxAddresses = 16

var loopback4 = netip.AddrFrom4([4]byte{127, 0, 0, 1})

// readAccepter sets p.kind and p.listeners. h may be nil.
func (p *port) readAccepter(h *host) error {
	layers, rest, err := split(p.accepter)
	if err != nil {
		return err
	}

	end := layers[len(layers)-1]
	p.kind = "tcp"
	for _, l := range layers[:len(layers)-1] {
		switch {
		case l.kind == "ssl", l.kind == "certauth":
			return fmt.Errorf("%s: SerialSpan's ports have no encryption or login; publish the device, and attach it on the application's host", l.kind)
		case l.kind != "telnet" || end.kind != "tcp" || p.kind != "tcp":
			return fmt.Errorf("%s over %s has no equivalent", l.kind, end.kind)
		}

		has, err := l.hasRFC2217(p.defaults, "server")
		if err != nil {
			return err
		}
		p.kind = "rfc2217"
		if !has {
			p.note("telnet: the port offers RFC 2217 too, so clients can change line settings and modem lines")
		}
	}

	switch end.kind {
	case "unix":
		return p.readSocket(end, rest)
	case "tcp":
		if err := end.check("nodelay readbuf reuseaddr drain_timeout tcpd tcpdname"); err != nil {
			return err
		}
		if s, found := end.arg("tcpdname"); found && s.value != "ser2net" {
			return errors.New("a tcpdname other than ser2net has no equivalent; list the allowed clients in remaddr, and remove it")
		}
		if err := p.readAddresses(rest, end.family); err != nil {
			return err
		}

		s, found := end.arg("tcpd")
		wrappersAreOff := s.value == "off" || (!found && p.defaults["tcpd"] == "off")
		if h == nil || wrappersAreOff {
			return nil
		}
		for _, l := range p.listeners {
			if limit := cmp.Or(h.wrappers[l.address.Port()], h.wrappers[0]); limit != "" {
				return fmt.Errorf("%s who can reach ser2net; list those clients in remaddr, and use tcp(tcpd=off) in the accepter", limit)
			}
		}
		return nil
	}
	return fmt.Errorf("the accepter %s has no equivalent", end.kind)
}

func (p *port) readAddresses(text, family string) error {
	all := endpoints(text)
	if len(all) == 0 || len(all) > maxAddresses {
		return fmt.Errorf("the accepter needs 1 to %d addresses, such as tcp,3333", maxAddresses)
	}

	for _, e := range all {
		number, err := strconv.ParseUint(e.port, 10, 16)
		if err != nil || number == 0 {
			return fmt.Errorf("%.40q is not a valid port number; use [HOST,]PORT", e.port)
		}

		e.family = cmp.Or(e.family, family)
		ips, err := p.addresses(e)
		if err != nil {
			return err
		}
		for _, ip := range ips {
			excludesIPv4 := e.family != "ipv6n4" && (e.host != "" || e.family == "ipv6")
			only6 := ip == netip.IPv6Unspecified() && excludesIPv4
			p.addListener(listener{address: netip.AddrPortFrom(ip, uint16(number)), only6: only6})
		}
	}

	for i, l := range p.listeners {
		for _, other := range p.listeners[:i] {
			if l.address.Port() == other.address.Port() && l.overlaps(other) {
				return fmt.Errorf("%v and %v overlap; remove one", other, l)
			}
		}
	}
	return nil
}

// addListener adds l unless it is a duplicate. It merges the IPv4 and IPv6 wildcard addresses of a port
// into one listener, because one socket serves both.
func (p *port) addListener(l listener) {
	for i, other := range p.listeners {
		switch a, b := l.address, other.address; {
		case a == b && l.only6 == other.only6:
			return
		case a.Port() == b.Port() && a.Addr().IsUnspecified() && b.Addr().IsUnspecified():
			p.listeners[i] = listener{address: netip.AddrPortFrom(netip.IPv6Unspecified(), a.Port())}
			return
		}
	}
	p.listeners = append(p.listeners, l)
}

// addresses returns the IP addresses for e.host. It does not resolve host names, because the result could
// change later.
func (p *port) addresses(e endpoint) ([]netip.Addr, error) {
	switch {
	case e.host == "" && e.family == "ipv4":
		return []netip.Addr{netip.IPv4Unspecified()}, nil
	case e.host == "":
		return []netip.Addr{netip.IPv6Unspecified()}, nil
	case e.host == "localhost" && e.family == "ipv4":
		return []netip.Addr{loopback4}, nil
	case e.host == "localhost" && e.family != "":
		return []netip.Addr{netip.IPv6Loopback()}, nil
	case e.host == "localhost" && p.localhost6:
		return []netip.Addr{loopback4, netip.IPv6Loopback()}, nil
	case e.host == "localhost":
		p.note("localhost: imported as 127.0.0.1, not ::1")
		return []netip.Addr{loopback4}, nil
	}

	ip, err := netip.ParseAddr(e.host)
	switch {
	case err != nil || ip.Zone() != "":
		return nil, fmt.Errorf("%.80q is not a plain IP address; use the address instead", e.host)
	case e.family == "ipv4" && !ip.Is4(), e.family == "ipv6" && ip.Is4():
		return nil, fmt.Errorf("%v is not an %s address", ip, e.family)
	}
	return []netip.Addr{ip.Unmap()}, nil
}

var (
	permissions = regexp.MustCompile(`^0?[0-7]{3}$`)
	accountName = regexp.MustCompile(`^[\w.-]{1,32}$`)
)

func (p *port) readSocket(l layer, name string) error {
	if err := l.check("delsock readbuf drain_timeout perm owner group"); err != nil {
		return err
	}
	spec := client.AttachmentSpec{Device: "any"}
	spec.Unix.Link = name
	if !isPlainPath(name) || len(spec.Check()) > 0 {
		return fmt.Errorf("%.120q is not a valid socket path; use a short absolute path", name)
	}

	mode, rights := "600", ""
	if s, found := l.arg("perm"); !found {
		p.note("unix: only the socket's owner can connect; \"mode\" changes that")
	} else {
		mode = s.value
		if !permissions.MatchString(mode) {
			return fmt.Errorf("perm is %.40q; use three octal digits", mode)
		}
		if strings.Trim(mode, "0") == "" {
			return errors.New("perm=000 has no equivalent; use a mode such as 600")
		}
	}

	for _, key := range []string{"owner", "group"} {
		if s, found := l.arg(key); found {
			if !accountName.MatchString(s.value) {
				return fmt.Errorf("%s is %.40q; use a name", key, s.value)
			}
			rights += fmt.Sprintf(", %s: %q", key, s.value)
		}
	}

	p.kind = "unix"
	p.listeners = []listener{{socket: path.Clean(name), accessKeys: fmt.Sprintf(", mode: \"0%s\"%s", mode[len(mode)-3:], rights)}}
	return nil
}

// maxSources is the number of addresses that remaddr may have for one connection.
const maxSources = 256

// addSources parses a remaddr value, and adds it to p.sources. The value consists of lists of HOST,PORT,
// separated by semicolons.
func (p *port) addSources(text string) error {
	before := len(p.sources)
	for item := range strings.SplitSeq(text, ";") {
		item = strings.TrimSpace(item)
		if strings.HasPrefix(item, "!") {
			return errConnectBack
		}

		family := leadingFamily(item)
		item = strings.Replace(strings.TrimPrefix(item, "tcp,"), ",tcp,", ",", 1)
		for _, e := range endpoints(item) {
			e.family = cmp.Or(e.family, family)
			prefixes, err := p.prefixes(e)
			if err != nil {
				return fmt.Errorf("remaddr: %w", err)
			}
			p.sources = append(p.sources, prefixes...)
			if len(p.sources) > maxSources {
				return fmt.Errorf("remaddr has more than %d addresses; use prefixes", maxSources)
			}
		}
	}

	if text != "" && len(p.sources) == before {
		return fmt.Errorf("remaddr: %.80q has no address; use ADDRESS,0", text)
	}
	return nil
}

var errConnectBack = errors.New("connecting back to a client has no equivalent")

func (p *port) prefixes(e endpoint) (prefixes []netip.Prefix, err error) {
	switch {
	case e.host == "":
		return nil, fmt.Errorf("%.80q is not ADDRESS,0", e.port)
	case !isNumber(e.port) || strings.Trim(e.port, "0") != "":
		return nil, fmt.Errorf("a client's port (%.40s) cannot be checked by SerialSpan; use 0 for any port", e.port)
	}

	whole := e.host
	host, length, hasLength := strings.Cut(whole, "/")
	e.host = host
	ips, err := p.addresses(e)
	if err != nil {
		return nil, err
	}

	for _, ip := range ips {
		prefix := netip.PrefixFrom(ip, ip.BitLen())
		// /0 is rejected, because gensio reads it as a single address.
		if hasLength {
			if prefix, err = netip.ParsePrefix(host + "/" + length); err != nil || prefix.Bits() == 0 || prefix.Addr() != ip {
				return nil, fmt.Errorf("%.80q is not a valid prefix (expected the form 192.168.1.0/24)", whole)
			}
		}
		prefixes = append(prefixes, prefix.Masked())
	}
	return prefixes, nil
}

// limitListeners sets the client addresses that may connect to each listener.
func (p *port) limitListeners() error {
	for i := range p.listeners {
		l := &p.listeners[i]
		l.from = p.sources
		switch {
		case l.socket != "" && len(p.sources) > 0:
			return errors.New("remaddr on a UNIX socket has no equivalent")
		case l.only6 && len(p.sources) == 0:
			l.from = []netip.Prefix{netip.PrefixFrom(netip.IPv6Unspecified(), 0)}
		case l.only6:
			l.from = slices.DeleteFunc(slices.Clone(p.sources), func(s netip.Prefix) bool { return s.Addr().Is4() })
			if len(l.from) == 0 {
				return errors.New("it listens on IPv6 only, but remaddr has only IPv4 addresses")
			}
		}
	}
	return nil
}
