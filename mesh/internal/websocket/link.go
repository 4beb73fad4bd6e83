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
	// maxDatagram bounds a message, in bytes. A larger one ends the link.
	maxDatagram = 2048
	// maxQueued bounds the datagrams that wait for room in the TCP buffer, and sendBuffer that
	// buffer, in bytes. A larger buffer would only delay probes and serial data.
	maxQueued  = 128
	sendBuffer = 128 << 10
	// A datagram that has waited for maxWait is dropped. TCP loses nothing, so only this tells QUIC that
	// the line is full.
	maxWait = time.Second

	// A link must be proven within proveWithin, and within maxUnprovenDatagrams. The side that has dialled
	// knows the round trip, and waits only for dialledProveWithin and the time of its dial.
	proveWithin          = 20 * time.Second
	dialledProveWithin   = 10 * time.Second
	maxUnprovenDatagrams = 64

	// A side that has received nothing for so long sends a ping: proxies close a connection
	// after 60 s of silence. The side that has dialled is first, so usually only it pings. The
	// answers to the mesh's own pings, every 25 s on a metered line, come before that.
	dialledPingAfter, acceptedPingAfter = 28 * time.Second, 35 * time.Second
	pongWithin                          = 15 * time.Second
)

var errUnproven = errors.New("no member has completed a handshake over it")

// link is one WebSocket, from the start of its dial or from its upgrade.
type link struct {
	addr   netip.AddrPort
	remote string // the URL, or the source of an accepted connection
	began  time.Duration
	queue  chan queued
	closed chan struct{}
	close  func() // closes closed, once

	proven          atomic.Bool
	member          identity.NodeID // who has proven it; Links.mu guards it
	lastReceived    atomic.Int64    // when a datagram or a ping last came, on the clock of Links.now
	unansweredSince atomic.Int64    // when the first datagram left since then; 0: none has
}

// queued is a datagram that waits for room in the TCP buffer.
type queued struct {
	datagram []byte
	since    time.Duration
}

func (l *Links) newLink(addr netip.AddrPort, remote string) *link {
	k := &link{addr: addr, remote: remote, began: l.now(), queue: make(chan queued, maxQueued), closed: make(chan struct{})}
	k.close = sync.OnceFunc(func() { close(k.closed) })
	return k
}

// noteReceived notes that something came from the other side.
func (l *Links) noteReceived(k *link) {
	k.lastReceived.Store(int64(l.now()))
	k.unansweredSince.Store(0)
}

// onPing returns the library's callback for the pings of a link.
func (l *Links) onPing(k *link) func(context.Context, []byte) bool {
	return func(context.Context, []byte) bool {
		l.noteReceived(k)
		return k.proven.Load()
	}
}

// carry passes datagrams both ways until the link fails or is closed, or ctx ends. It closes conn.
func (l *Links) carry(ctx context.Context, k *link, conn *ws.Conn) error {
	ctx, stop := context.WithCancelCause(ctx)
	conn.SetReadLimit(maxDatagram)
	l.noteReceived(k)
	var running sync.WaitGroup
	running.Go(func() { stop(l.read(k, conn)) })
	running.Go(func() { stop(l.write(ctx, k, conn)) })
	running.Go(func() { stop(l.watch(ctx, k, conn)) })
	chans.Wait(ctx, k.closed)
	stop(errUnproven) // people see the cause only for a link that was not proven
	_ = conn.CloseNow()
	running.Wait()
	return context.Cause(ctx)
}

// read ends when conn is closed. A context that can end would cost an allocation for each message.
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
	opened := l.now() // the time of the dial does not count as waiting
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

// watch returns an error when the link is not proven in time, or does not answer a ping.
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

// limitBuffer sets the send buffer of a TCP connection. If that is refused, the kernel's size applies.
func limitBuffer(conn net.Conn) {
	if tcp, ok := conn.(*net.TCPConn); ok {
		_ = tcp.SetWriteBuffer(sendBuffer)
		limitUnsent(tcp)
	}
}
