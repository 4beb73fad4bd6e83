package mdns

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"reflect"
	"slices"
	"sync"
	"time"

	"golang.org/x/net/ipv4"

	"github.com/serialspan/serialspan/bridge/internal/chans"
)

// port is the port of multicast DNS.
const port = 5353

var group = netip.AddrFrom4([4]byte{224, 0, 0, 251})

const (
	// repeatAfter is when a new service is announced again (RFC 6762, section 8.3).
	repeatAfter = time.Second
	// pollInterval is how often Run checks for new network interfaces, and retries opening the socket.
	pollInterval = 30 * time.Second
	// maxResponses limits how many queries get a response per second.
	maxResponses = 50
)

// Responder announces services. Its methods are safe for concurrent use.
type Responder struct {
	log     *slog.Logger
	changed chan struct{} // signals that wanted has changed

	mu              sync.Mutex
	wanted          []Service
	announced       []Service
	conn            *ipv4.PacketConn
	links           []link
	main            link      // one of links, if there are any
	err             error     // see Err
	windowStart     time.Time // start of the second in which windowResponses is counted
	windowResponses int
}

// New returns a Responder that does nothing until Run.
func New(log *slog.Logger) *Responder {
	return &Responder{log: log, changed: make(chan struct{}, 1)}
}

// Set replaces the announced services.
func (r *Responder) Set(all []Service) {
	r.mu.Lock()
	r.wanted = all
	r.mu.Unlock()
	chans.Signal(r.changed)
}

// Err returns the reason why the services cannot be announced. It returns nil if they are announced, or
// if there are none.
func (r *Responder) Err() error {
	r.mu.Lock()
	defer r.mu.Unlock()
	if len(r.wanted) == 0 {
		return nil
	}
	return r.err
}

// Run announces services until ctx is done, and then revokes all announcements. It opens the socket
// when there is something to announce.
func (r *Responder) Run(ctx context.Context) {
	var reading sync.WaitGroup
	defer reading.Wait()
	poll := time.NewTicker(pollInterval)
	defer poll.Stop()
	repeat := time.NewTimer(repeatAfter)
	defer repeat.Stop()

	lastLogged := ""
	for {
		err := r.open(ctx, &reading)
		r.mu.Lock()
		r.err = err
		r.mu.Unlock()

		if err != nil && err.Error() != lastLogged {
			r.log.Warn("mDNS announcements failed, retrying", "err", err)
		}
		lastLogged = ""
		if err != nil {
			lastLogged = err.Error()
		}

		if r.update() {
			repeat.Reset(repeatAfter)
		}

		select {
		case <-r.changed:
		case <-poll.C:
		case <-repeat.C:
			r.mu.Lock()
			r.announce(r.announced, lifetimeOther)
			r.mu.Unlock()
		case <-ctx.Done():
			r.mu.Lock()
			defer r.mu.Unlock()
			r.announce(r.announced, 0)
			if r.conn != nil {
				_ = r.conn.Close()
			}
			return
		}
	}
}

// open opens the socket if it is needed, and joins the multicast group on new network interfaces.
func (r *Responder) open(ctx context.Context, reading *sync.WaitGroup) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	if len(r.wanted) == 0 && r.conn == nil {
		return nil
	}

	if r.conn == nil {
		config := net.ListenConfig{} // for a multicast address, Go shares the port with other programs
		conn, err := config.ListenPacket(ctx, "udp4", netip.AddrPortFrom(group, port).String())
		if err != nil {
			return fmt.Errorf("listen for mDNS: %w", err)
		}
		p := ipv4.NewPacketConn(conn)
		if err := errors.Join(reportArrival(p), p.SetMulticastTTL(255), p.SetMulticastLoopback(true)); err != nil {
			_ = p.Close()
			return fmt.Errorf("set up socket for mDNS: %w", err)
		}
		r.conn = p
		reading.Go(func() { r.read(p) })
	}

	interfaces, err := net.Interfaces()
	if err != nil {
		return fmt.Errorf("list network interfaces: %w", err)
	}
	var links []link
	for _, i := range interfaces {
		if l, ok := linkOf(i); ok {
			_ = r.conn.JoinGroup(&i, &net.UDPAddr{IP: group.AsSlice()}) // an error may only mean that the socket has already joined
			links = append(links, l)
		}
	}

	before, mainBefore := r.links, r.main.index
	r.links = links
	if len(links) > 0 {
		r.main = mainLink(links, defaultRoute())
	}
	for _, l := range links {
		if r.main.index != mainBefore || !slices.ContainsFunc(before, func(o link) bool { return reflect.DeepEqual(o, l) }) {
			r.send(r.announced, l, lifetimeOther)
		}
	}
	return nil
}

// update announces new services and revokes removed ones. It reports whether there are new ones.
func (r *Responder) update() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.conn == nil {
		return false
	}
	missing := func(from, in []Service) []Service {
		return slices.DeleteFunc(slices.Clone(from), func(s Service) bool {
			return slices.ContainsFunc(in, func(o Service) bool { return reflect.DeepEqual(s, o) })
		})
	}
	gone, fresh := missing(r.announced, r.wanted), missing(r.wanted, r.announced)
	r.announced = slices.Clone(r.wanted)
	r.announce(gone, 0)
	r.announce(fresh, lifetimeOther)
	return len(fresh) > 0
}

// announce announces services on all network interfaces. mu is held.
func (r *Responder) announce(all []Service, maxTTL uint32) {
	for _, l := range r.links {
		r.send(all, l, maxTTL)
	}
}

func (r *Responder) send(all []Service, l link, maxTTL uint32) {
	for _, b := range l.batches(all, r.main) {
		for _, message := range messages(b.services, b.address, maxTTL, query{}) {
			_ = r.conn.SetMulticastLoopback(b.loopback) // fails only on a closed socket
			r.write(message, l.index, &net.UDPAddr{IP: group.AsSlice(), Port: port})
		}
	}
}

func (r *Responder) write(message []byte, link int, to net.Addr) {
	if err := writeOn(r.conn, message, link, to); err != nil {
		r.log.Debug("mDNS message not sent", "address", to.String(), "err", err)
	}
}

// read responds to queries until the socket is closed.
func (r *Responder) read(conn *ipv4.PacketConn) {
	buf := make([]byte, 9000)
	for {
		n, about, from, err := conn.ReadFrom(buf)
		if errors.Is(err, net.ErrClosed) {
			return
		}
		if to, ok := from.(*net.UDPAddr); err == nil && ok {
			r.respond(buf[:n], about, to)
		}
	}
}

// respond responds to a query that has arrived on one of the links.
func (r *Responder) respond(message []byte, about *ipv4.ControlMessage, from *net.UDPAddr) {
	q, ok := parse(message)
	if !ok {
		return
	}

	r.mu.Lock()
	defer r.mu.Unlock()
	at := slices.IndexFunc(r.links, func(l link) bool { return l.hasCarried(about, from) })
	wanted := q.wanted(r.announced)
	if at < 0 || len(wanted) == 0 {
		return
	}

	if time.Since(r.windowStart) > time.Second {
		r.windowStart = time.Now()
		r.windowResponses = 0
	}
	r.windowResponses++
	if r.windowResponses > maxResponses {
		return // the network is being flooded with queries
	}

	l := r.links[at]
	isLocal := l.has(from.AddrPort().Addr().Unmap())
	if from.Port == port {
		r.send(wanted, l, lifetimeOther)
		if isLocal && l.index != r.main.index { // local programs receive most services only on the main link
			r.send(wanted, r.main, lifetimeOther)
		}
		return
	}

	batches := l.batches(wanted, r.main)
	if isLocal {
		batches[0].address = r.main.prefixes[0].Addr()
	}
	for _, b := range batches {
		for _, one := range q.responses(b.services, b.address, true) {
			r.write(one, l.index, from)
		}
	}
}
