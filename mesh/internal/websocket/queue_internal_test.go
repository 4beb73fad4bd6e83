package websocket

import (
	"context"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/mesh/internal/memnet"
)

// oneConn is a listener that accepts connections from a channel.
type oneConn struct {
	conns  chan net.Conn
	closed context.Context
	close  func()
}

func (l oneConn) Accept() (net.Conn, error) {
	select {
	case conn := <-l.conns:
		return conn, nil
	case <-l.closed.Done():
		return nil, net.ErrClosed
	}
}
func (l oneConn) Close() error   { l.close(); return nil }
func (l oneConn) Addr() net.Addr { return &net.TCPAddr{} }

func TestFullLineDropsOldDatagrams(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const url = "ws://hub.test/"
		line := memnet.New(memnet.Config{}).Line(memnet.UDPAddr{})
		line.Set(memnet.Shape{Rate: 16000, Delay: time.Second}) // the dial takes longer than maxWait
		listener := oneConn{conns: make(chan net.Conn, 1)}
		listener.closed, listener.close = context.WithCancel(t.Context())
		t.Cleanup(func() { time.Sleep(time.Minute) })

		hub, atHub := run(t, Config{Listener: listener})
		node, _ := run(t, Config{Dial: func(context.Context, string, string) (net.Conn, error) {
			near, far := line.TCP()
			listener.conns <- far
			return near, nil
		}})
		node.Dial(url)
		node.Send([]byte("first"), AddrOf(url))
		hub.Prove(next(t, atHub).from, identity.NodeID{1})
		node.Prove(AddrOf(url), identity.NodeID{2})

		for range 100 {
			node.Send(make([]byte, 500), AddrOf(url))
		}
		time.Sleep(2 * maxWait)
		node.Send([]byte("last"), AddrOf(url))

		sent, before := time.Now(), 0
		for next(t, atHub).datagram != "last" {
			before++
		}
		if took := time.Since(sent); took > 2*time.Second || before == 0 || before+int(node.Dropped()) != 100 {
			t.Errorf("the last datagram took %v, want at most 2s; %d others arrived and %d were dropped, want some to arrive and 100 in total", took, before, node.Dropped())
		}
	})
}
