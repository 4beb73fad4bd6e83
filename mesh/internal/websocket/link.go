package websocket

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"sync"
	"sync/atomic"
	"time"

	ws "github.com/coder/websocket"

	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/mesh/internal/chans"
)

const (
	// maxDatagram is the maximum size of a message, in bytes. A larger message closes the link.
	maxDatagram = 2048
	// maxQueued is the maximum number of datagrams that wait for room in the TCP send buffer.
	// sendBuffer is the size of that buffer, in bytes. A larger buffer would only delay probes and
	// serial data.
	maxQueued  = 128
	sendBuffer = 128 << 10
	// A datagram that has been queued for longer than maxWait is dropped. TCP never loses data, so
	// these drops are QUIC's only signal that the link is congested.
	maxWait = time.Second

	// A link must be proven within proveWithin, and before it has received more than
	// maxUnprovenDatagrams. The dialling side can estimate the round-trip time, so it waits only for
	// dialledProveWithin plus the duration of its dial.
	proveWithin          = 20 * time.Second
	dialledProveWithin   = 10 * time.Second
	maxUnprovenDatagrams = 64

	// Each side sends a ping when it has received nothing for this long, because proxies close a
	// connection after 60 s of silence. The dialling side has the shorter interval, so usually only
	// that side pings. Both intervals are longer than the 25 s between the mesh's own pings on a
	// metered link.
	dialledPingAfter, acceptedPingAfter = 28 * time.Second, 35 * time.Second
	pongWithin                          = 15 * time.Second
)

var errUnproven = errors.New("no member has completed a handshake over it")

// link is one WebSocket. An outgoing link exists from the start of its dial, and an incoming link from
// its upgrade.
type link struct {
	addr   netip.AddrPort
	remote string // the URL, or the remote address of an accepted connection
	began  time.Duration
	queue  chan queued
	closed chan struct{}
	close  func() // closes the closed channel; safe to call more than once

	proven          atomic.Bool
	member          identity.NodeID // the member that has proven the link; guarded by Links.mu
	lastReceived    atomic.Int64    // when a datagram or a ping was last received, by Links.now
	unansweredSince atomic.Int64    // when the first datagram after lastReceived was sent; 0 if none was
}

// queued is a datagram that is waiting for room in the TCP send buffer.
type queued struct {
	datagram []byte
	since    time.Duration
}

func (l *Links) newLink(addr netip.AddrPort, remote string) *link {
	k := &link{addr: addr, remote: remote, began: l.now(), queue: make(chan queued, maxQueued), closed: make(chan struct{})}
	k.close = sync.OnceFunc(func() { close(k.closed) })
	return k
}

// noteReceived records that something has arrived from the other side.
func (l *Links) noteReceived(k *link) {
	k.lastReceived.Store(int64(l.now()))
	k.unansweredSince.Store(0)
}

// onPing returns the callback for pings that arrive on a link. Only a proven link responds to them.
func (l *Links) onPing(k *link) func(context.Context, []byte) bool {
	return func(context.Context, []byte) bool {
		l.noteReceived(k)
		return k.proven.Load()
	}
}

// carry transfers datagrams in both directions until the link fails or is closed, or ctx ends. It
// closes conn.
func (l *Links) carry(ctx context.Context, k *link, conn *ws.Conn) error {
	ctx, stop := context.WithCancelCause(ctx)
	conn.SetReadLimit(maxDatagram)
	l.noteReceived(k)
	var running sync.WaitGroup
	running.Go(func() { stop(l.read(k, conn)) })
	running.Go(func() { stop(l.write(ctx, k, conn)) })
	running.Go(func() { stop(l.watch(ctx, k, conn)) })
	chans.Wait(ctx, k.closed)
	stop(errUnproven) // users see this cause only if the link was never proven
	_ = conn.CloseNow()
	running.Wait()
	return context.Cause(ctx)
}

// read delivers incoming datagrams until conn is closed. It does not use a cancellable context, because
// that would cost an allocation per message.
func (l *Links) read(k *link, conn *ws.Conn) error {
	for n := 1; ; n++ {
		kind, datagram, err := conn.Read(context.Background())
		if err != nil {
			return err
		}
		proven := k.proven.Load()
		if !proven && n > maxUnprovenDatagrams {
			return errUnproven
		}
		l.noteReceived(k)
		if kind == ws.MessageBinary && len(datagram) > 0 {
			l.cfg.Deliver(datagram, k.addr, proven)
		}
	}
}

func (l *Links) write(ctx context.Context, k *link, conn *ws.Conn) error {
	opened := l.now() // time spent in the queue during the dial does not count towards maxWait
	for {
		select {
		case <-ctx.Done():
			return nil
		case q := <-k.queue:
			if l.now()-max(q.since, opened) > maxWait {
				l.dropped.Add(1)
				continue
			}
			k.unansweredSince.CompareAndSwap(0, int64(l.now()))
			if err := conn.Write(context.Background(), ws.MessageBinary, q.datagram); err != nil {
				return err
			}
		}
	}
}

// watch returns an error if the link is not proven in time, or if a ping gets no response.
func (l *Links) watch(ctx context.Context, k *link, conn *ws.Conn) error {
	pingAfter, unproven := acceptedPingAfter, proveWithin
	if IsDialled(k.addr) {
		pingAfter = dialledPingAfter
		unproven = min(dialledProveWithin+l.now()-k.began, proveWithin)
	}

	timer := time.NewTimer(unproven)
	defer timer.Stop()
	for chans.Wait(ctx, timer.C) {
		if !k.proven.Load() {
			return errUnproven
		}

		if l.now()-time.Duration(k.lastReceived.Load()) >= pingAfter {
			ping, cancel := context.WithTimeout(ctx, pongWithin)
			err := conn.Ping(ping)
			cancel()
			if err != nil {
				return err
			}
			l.noteReceived(k)
		}

		timer.Reset(time.Duration(k.lastReceived.Load()) + pingAfter - l.now())
	}
	return nil
}

// limitBuffer sets the size of a TCP connection's send buffer. If that fails, the kernel's default
// applies.
func limitBuffer(conn net.Conn) {
	if tcp, ok := conn.(*net.TCPConn); ok {
		_ = tcp.SetWriteBuffer(sendBuffer)
		limitUnsent(tcp)
	}
}
