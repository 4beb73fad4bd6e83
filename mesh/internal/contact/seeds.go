package contact

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/mesh/internal/websocket"
	"github.com/serialspan/serialspan/mesh/problem"
)

// DefaultPort is the default UDP port of an agent. It is also used for a seed that specifies no port.
const DefaultPort = 51821

const (
	resolveTimeout = 5 * time.Second
	// selfPause is how long a seed is skipped after it has turned out to be this host's own address.
	selfPause = 10 * time.Minute
)

// SeedStatus is the result of the attempts to join through one seed.
type SeedStatus struct {
	Address string          // the seed as it is written in the configuration
	Node    identity.NodeID // the member that responded last; zero if none has
	Err     error           // why the last attempt failed; nil if it succeeded or is still running
	// Proven is the member that last completed a handshake at exactly this address, or zero if none has.
	// Unlike Node, it is never derived from the addresses that a member advertises.
	Proven identity.NodeID
}

// seed is a join address from the configuration.
type seed struct {
	SeedStatus
	addrs []netip.AddrPort // the addresses to which the seed last resolved
	// notBefore is the earliest time for the next attempt. It is set if the seed seems to be this host's own
	// address. Anybody who reflects our datagrams can fake that, so the seed is tried again later.
	notBefore time.Duration
	logged    string // the failureText of the error that was logged last; empty after a recovery
}

// sourcePort matches the local port in a network error, as in "read udp 10.0.0.2:40312->10.0.0.1:53".
var sourcePort = regexp.MustCompile(`:\d+->`)

// failureText returns the text of err without the local port, which differs in each attempt. A net.DNSError
// has that port only in its text.
func failureText(err error) string {
	return sourcePort.ReplaceAllString(err.Error(), "->")
}

// Seeds returns the status of each seed, in the configured order.
func (c *Contact) Seeds() []SeedStatus {
	c.mu.Lock()
	defer c.mu.Unlock()
	var all []SeedStatus
	for _, s := range c.seeds {
		all = append(all, s.SeedStatus)
	}
	return all
}

// SeedEndpoints returns the UDP addresses that a seed last resolved to.
func (c *Contact) SeedEndpoints(address string) []netip.AddrPort {
	c.mu.Lock()
	defer c.mu.Unlock()
	i := c.findSeed(address)
	if i < 0 || websocket.IsURL(address) {
		return nil
	}
	return slices.Clone(c.seeds[i].addrs)
}

// SetSeeds replaces the seeds. New seeds are tried immediately.
func (c *Contact) SetSeeds(addresses []string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	var seeds []seed
	for _, a := range addresses {
		if i := c.findSeed(a); i >= 0 {
			seeds = append(seeds, c.seeds[i])
			continue
		}
		seeds = append(seeds, seed{SeedStatus: SeedStatus{Address: a, Proven: c.cfg.Proven[a]}})
		c.RetryNow()
	}
	c.seeds = seeds
	c.reportProven()
}

// noteProven notes that a member has completed a handshake at an address.
func (c *Contact) noteProven(id identity.NodeID, addr netip.AddrPort) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for i := range c.seeds {
		if slices.Contains(c.seeds[i].addrs, addr) {
			c.seeds[i].Proven = id
		}
	}
	c.reportProven()
}

// reportProven passes the proven members to package paths, which may follow them as hubs. The caller holds
// mu.
func (c *Contact) reportProven() {
	var ids []identity.NodeID
	for _, s := range c.seeds {
		if !s.Proven.IsZero() && !slices.Contains(ids, s.Proven) {
			ids = append(ids, s.Proven)
		}
	}
	if !slices.Equal(ids, c.proven) {
		c.proven = ids
		c.cfg.Paths.Hubs.SetSeeds(ids)
	}
}

// findSeed returns the index of a seed, or -1 if there is none. The caller holds mu.
func (c *Contact) findSeed(address string) int {
	return slices.IndexFunc(c.seeds, func(s seed) bool { return s.Address == address })
}

// editSeeds calls edit for each seed that resolves to one of addrs.
func (c *Contact) editSeeds(addrs []netip.AddrPort, edit func(*seed)) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for i := range c.seeds {
		s := &c.seeds[i]
		if !slices.ContainsFunc(s.addrs, func(a netip.AddrPort) bool { return slices.Contains(addrs, a) }) {
			continue
		}
		edit(s)
	}
}

// noteNoResponse records that handshakes with these addresses have timed out. That is not an error for a seed
// whose member is alive: either another of its addresses responds, or the member has joined through this
// host.
func (c *Contact) noteNoResponse(addrs []netip.AddrPort) {
	c.mu.Lock()
	for _, addr := range addrs {
		if len(c.unanswered) >= maxUnanswered {
			clear(c.unanswered)
		}
		c.unanswered[addr]++
	}
	c.mu.Unlock()

	alive := c.cfg.Alive()
	reached := c.seedsBehindWebSockets(alive)
	c.editSeeds(addrs, func(s *seed) {
		if c.now() < s.notBefore && len(s.addrs) == 1 {
			return // the seed is this host, which does not respond to itself
		}
		if id, ok := reached[s.Address]; ok {
			c.markReached(s, id)
		} else if !slices.Contains(alive, s.Node) {
			s.Err = fmt.Errorf("no response from %s: %w", s.Address, ErrNoAnswer)
			if websocket.IsURL(s.Address) {
				s.Err = cmp.Or(c.cfg.Paths.WebSocketHosts.WebSocketErr(s.Address), s.Err)
			}
		}
	})
}

// noteResponse records that a member was reached at an address. Either side may have begun the handshake.
func (c *Contact) noteResponse(id identity.NodeID, addr netip.AddrPort) {
	c.mu.Lock()
	defer c.mu.Unlock()
	delete(c.unanswered, addr)
	for i := range c.seeds {
		if s := &c.seeds[i]; s.Node == id || slices.Contains(s.addrs, addr) {
			c.markReached(s, id)
		}
	}
}

// markReached records that a seed's member was reached, and logs that if its failure was logged. The caller
// holds mu.
func (c *Contact) markReached(s *seed, id identity.NodeID) {
	if s.logged != "" {
		c.log.Info("member of a join address was reached", "address", s.Address, "node", id.Short())
	}
	s.Node = id
	s.Err = nil
	s.logged = ""
}

// logFailures logs the error of each seed, unless the same error has been logged already.
func (c *Contact) logFailures() {
	c.mu.Lock()
	defer c.mu.Unlock()
	for i := range c.seeds {
		if s := &c.seeds[i]; s.Err != nil && failureText(s.Err) != s.logged {
			s.logged = failureText(s.Err)
			c.log.Warn("join failed, trying again", "address", s.Address, "err", s.Err)
		}
	}
}

// missingSeeds resolves the seeds whose member is not alive, in parallel, and returns their addresses. A name
// that cannot be resolved keeps its previous addresses.
func (c *Contact) missingSeeds(ctx context.Context, alive []identity.NodeID) (targets []netip.AddrPort) {
	c.mu.Lock()
	seeds := slices.Clone(c.seeds)
	c.mu.Unlock()
	var resolving sync.WaitGroup
	for i, s := range seeds {
		if c.now() < s.notBefore || slices.Contains(alive, s.Node) {
			seeds[i].addrs = nil
			continue
		}
		resolving.Go(func() { seeds[i].addrs = c.resolveSeed(ctx, s.Address) })
	}
	resolving.Wait()
	for _, s := range seeds {
		targets = append(targets, s.addrs...)
	}
	return targets
}

// resolveSeed resolves a seed, stores its addresses, and returns them.
func (c *Contact) resolveSeed(ctx context.Context, address string) []netip.AddrPort {
	addrs, err := c.resolve(ctx, address)
	c.mu.Lock()
	defer c.mu.Unlock()
	i := c.findSeed(address)
	if i < 0 {
		return nil // SetSeeds has removed it
	}
	s := &c.seeds[i]
	if err == nil {
		s.addrs = addrs
	} else if s.Err == nil || failureText(s.Err) != failureText(err) {
		s.Err = err
	}
	return s.addrs
}

// resolve returns the addresses of "HOST[:PORT]". For a URL, it starts connecting a WebSocket, and returns
// the placeholder address of that WebSocket.
func (c *Contact) resolve(ctx context.Context, address string) (all []netip.AddrPort, err error) {
	if websocket.IsURL(address) {
		return []netip.AddrPort{c.cfg.Paths.WebSocketHosts.DialWebSocket(address)}, nil
	}

	host, port, err := SplitAddress(address)
	if err != nil {
		return nil, err
	}
	if ip, err := netip.ParseAddr(host); err == nil {
		return []netip.AddrPort{netip.AddrPortFrom(ip.Unmap(), port)}, nil
	}

	ctx, cancel := context.WithTimeout(ctx, resolveTimeout)
	defer cancel()
	ips, err := c.cfg.Resolve(ctx, host)
	if err != nil {
		return nil, fmt.Errorf("resolve join address %q: %w", address, err)
	}
	for _, ip := range ips {
		all = append(all, netip.AddrPortFrom(ip.Unmap(), port))
	}
	return all, nil
}

// SplitAddress splits "HOST[:PORT]"; the port defaults to DefaultPort. HOST may be a name, an
// IPv4 address or an IPv6 address. An IPv6 address with a port must be in brackets.
func SplitAddress(address string) (host string, port uint16, err error) {
	if ip, err := netip.ParseAddr(strings.Trim(address, "[]")); err == nil {
		return ip.String(), DefaultPort, nil
	}
	if !strings.Contains(address, ":") {
		if address == "" {
			return "", 0, problem.Advise(errors.New("join address is empty"), "want HOST[:PORT]")
		}
		return address, DefaultPort, nil
	}
	host, text, err := net.SplitHostPort(address)
	if err != nil {
		return "", 0, fmt.Errorf("join address %q: want HOST[:PORT]", address)
	}
	n, err := strconv.ParseUint(text, 10, 16)
	if err != nil || n == 0 || host == "" {
		return "", 0, fmt.Errorf("join address %q: want HOST[:PORT] with a port from 1 to 65535", address)
	}
	return host, uint16(n), nil
}
