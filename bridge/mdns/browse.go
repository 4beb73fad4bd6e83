package mdns

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"net"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"time"

	"golang.org/x/net/dns/dnsmessage"
	"golang.org/x/net/ipv4"
)

const (
	// Responses are collected for queryRounds rounds of roundDuration each. Each round asks for the
	// records that are still missing, which also repeats a question that was lost on Wi-Fi.
	queryRounds   = 3
	roundDuration = 200 * time.Millisecond
	// maxRecords limits how many records of each type are kept from responses.
	maxRecords = 256
)

// Browse returns the services of these types that respond on this host's networks, sorted by type and
// name. The Address of each service is the IPv4 address of its host. Browse takes 0.6 s.
func Browse(ctx context.Context, types ...string) ([]Service, error) {
	h := newRecordSet()
	err := collect(ctx, h, func() []question { return h.missing(types) })
	return h.services(types), err
}

// Lookup returns the IPv4 address of a host such as "zigbee.local". It takes at most 0.6 s.
func Lookup(ctx context.Context, host string) (ip netip.Addr, ok bool) {
	h, name := newRecordSet(), strings.ToLower(strings.TrimSuffix(host, "."))+"."
	_ = collect(ctx, h, func() []question { // an error is treated as "not found"
		ip, ok = h.hosts[name]
		if ok {
			return nil
		}
		return []question{{name, dnsmessage.TypeA}}
	})
	return ip, ok
}

// collect sends one-shot queries (RFC 6762, section 5.1) on each link, and adds the responses to h. It
// ends early when missing returns no question.
func collect(ctx context.Context, h *recordSet, missing func() []question) error {
	interfaces, err := net.Interfaces()
	if err != nil {
		return fmt.Errorf("list network interfaces: %w", err)
	}
	var links []link
	for _, i := range interfaces {
		if l, ok := linkOf(i); ok && !l.isTunnel {
			links = append(links, l)
		}
	}
	if len(links) == 0 {
		return nil
	}

	socket, err := net.ListenUDP("udp4", nil)
	if err != nil {
		return fmt.Errorf("open socket for mDNS: %w", err)
	}
	sockets := []*net.UDPConn{socket}
	// Some responders reply only to the multicast group, and a firewall may drop unicast replies.
	if shared, err := joinGroup(ctx, links); err == nil {
		sockets = append(sockets, shared)
	}

	ctx, cancel := context.WithCancel(ctx)
	var readers sync.WaitGroup
	defer readers.Wait()
	defer cancel()
	responses := make(chan []byte)
	for _, s := range sockets {
		context.AfterFunc(ctx, func() { _ = s.Close() })
		readers.Go(func() { readResponses(ctx, s, links, responses) })
	}

	conn := ipv4.NewPacketConn(socket)
	for range queryRounds {
		for _, q := range missing() {
			for _, l := range links { // a link on which the write fails just yields no responses
				_ = writeOn(conn, q.pack(), l.index, &net.UDPAddr{IP: group.AsSlice(), Port: port})
			}
		}

		for over := time.After(roundDuration); over != nil; {
			select {
			case message := <-responses:
				h.add(message)
				if len(missing()) == 0 {
					return nil
				}
			case <-over:
				over = nil
			case <-ctx.Done():
				return nil
			}
		}
	}
	return nil
}

// joinGroup returns a socket that receives the multicast group's messages on the links.
func joinGroup(ctx context.Context, links []link) (*net.UDPConn, error) {
	conn, err := new(net.ListenConfig).ListenPacket(ctx, "udp4", netip.AddrPortFrom(group, port).String())
	if err != nil {
		return nil, err
	}
	for _, l := range links {
		_ = ipv4.NewPacketConn(conn).JoinGroup(&net.Interface{Index: l.index}, &net.UDPAddr{IP: group.AsSlice()}) // if this fails, the other links still work
	}
	return conn.(*net.UDPConn), nil
}

// readResponses forwards the messages of responders on the links (RFC 6762, sections 6 and 11) to a
// channel, until the socket is closed.
func readResponses(ctx context.Context, socket *net.UDPConn, links []link, to chan<- []byte) {
	buf := make([]byte, 9000)
	for {
		n, from, err := socket.ReadFromUDPAddrPort(buf)
		if err != nil {
			return
		}
		if from.Port() == port && isOnLink(links, from.Addr().Unmap()) {
			select {
			case to <- slices.Clone(buf[:n]):
			case <-ctx.Done():
			}
		}
	}
}

func isOnLink(links []link, ip netip.Addr) bool {
	return slices.ContainsFunc(links, func(l link) bool {
		return slices.ContainsFunc(l.prefixes, func(p netip.Prefix) bool { return p.Contains(ip) })
	})
}

// pack encodes a query that contains only this question, because small responders read only one. It
// returns nil for an invalid name.
func (q question) pack() []byte {
	name, err := dnsmessage.NewName(q.name)
	if err != nil {
		return nil
	}
	message, _ := (&dnsmessage.Message{Questions: []dnsmessage.Question{{Name: name, Type: q.kind, Class: dnsmessage.ClassINET}}}).Pack()
	return message
}

// recordSet holds the records from responses. The keys of its maps are full names in lower case.
type recordSet struct {
	instances map[string]string // the instance name in its original case
	locations map[string]dnsmessage.SRVResource
	texts     map[string][]string
	hosts     map[string]netip.Addr
}

func newRecordSet() *recordSet {
	return &recordSet{map[string]string{}, map[string]dnsmessage.SRVResource{}, map[string][]string{}, map[string]netip.Addr{}}
}

// add stores the records of a response. It stops at a damaged record.
func (h *recordSet) add(message []byte) {
	var p dnsmessage.Parser
	if header, err := p.Start(message); err != nil || !header.Response || p.SkipAllQuestions() != nil {
		return
	}

	for _, next := range []func() (dnsmessage.Resource, error){p.Answer, p.Authority, p.Additional} {
		for r, err := next(); err == nil; r, err = next() {
			if r.Header.TTL == 0 {
				continue // the service has been withdrawn
			}
			switch body := r.Body.(type) {
			case *dnsmessage.PTRResource:
				keepFirst(h.instances, body.PTR, body.PTR.String())
			case *dnsmessage.SRVResource:
				keepFirst(h.locations, r.Header.Name, *body)
			case *dnsmessage.TXTResource:
				keepFirst(h.texts, r.Header.Name, body.TXT)
			case *dnsmessage.AResource:
				keepFirst(h.hosts, r.Header.Name, netip.AddrFrom4(body.A))
			}
		}
	}
}

// keepFirst stores a record, unless the name already has one or the map is full.
func keepFirst[V any](in map[string]V, name dnsmessage.Name, value V) {
	key := strings.ToLower(name.String())
	if _, known := in[key]; !known && len(in) < maxRecords {
		in[key] = value
	}
}

// instancesOf returns the keys of the instances of a type, sorted.
func (h *recordSet) instancesOf(kind string) []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(h.instances)), func(key string) bool { return !strings.HasSuffix(key, "."+kind+"."+domain) })
}

// missing returns the questions to ask next: one for the instances of each type, and one for each
// record of those instances that has not been received yet.
func (h *recordSet) missing(types []string) (all []question) {
	for _, kind := range types {
		all = append(all, question{kind + "." + domain, dnsmessage.TypePTR})
		for _, key := range h.instancesOf(kind) {
			if location, ok := h.locations[key]; !ok {
				all = append(all, question{h.instances[key], dnsmessage.TypeSRV}, question{h.instances[key], dnsmessage.TypeTXT})
			} else if host := location.Target.String(); !h.hosts[strings.ToLower(host)].IsValid() {
				all = append(all, question{host, dnsmessage.TypeA})
			}
		}
	}
	return all
}

// services returns the instances of the types whose port and address are known.
func (h *recordSet) services(types []string) (all []Service) {
	for _, kind := range slices.SortedFunc(slices.Values(types), cmp.Compare) {
		for _, key := range h.instancesOf(kind) {
			location := h.locations[key]
			host := strings.ToLower(location.Target.String())
			if ip := h.hosts[host]; ip.IsValid() && location.Port != 0 {
				name, _, _ := strings.Cut(h.instances[key], ".")
				all = append(all, Service{
					Type: kind, Name: name, Host: strings.TrimSuffix(host, "."+domain),
					Port: location.Port, Text: h.texts[key], Address: ip,
				})
			}
		}
	}
	return all
}
