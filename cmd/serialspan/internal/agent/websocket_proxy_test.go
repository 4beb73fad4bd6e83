package agent_test

import (
	"context"
	"errors"
	"net"
	"sync"
)

// webSocketProxy is an in-memory proxy that forwards WebSocket connections to a single listener.
type webSocketProxy struct {
	mu       sync.Mutex
	isDown   bool
	listener *pipeListener
	open     []net.Conn
}

func (p *webSocketProxy) listen() net.Listener {
	p.mu.Lock()
	defer p.mu.Unlock()
	l := &pipeListener{conns: make(chan net.Conn), closed: make(chan struct{})}
	l.close = sync.OnceFunc(func() { close(l.closed) })
	p.listener = l
	return l
}

func (p *webSocketProxy) dial(context.Context, string, string) (net.Conn, error) {
	refused := errors.New("connection refused")
	p.mu.Lock()
	l, isDown := p.listener, p.isDown
	client, server := net.Pipe()
	p.open = append(p.open, client)
	p.mu.Unlock()
	if isDown {
		return nil, refused
	}
	select {
	case l.conns <- server:
		return client, nil
	case <-l.closed:
		return nil, refused
	}
}

// setDown stops or restarts the proxy. In both cases, it closes all open connections.
func (p *webSocketProxy) setDown(isDown bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, conn := range p.open {
		conn.Close()
	}
	p.isDown, p.open = isDown, nil
}

type pipeListener struct {
	conns  chan net.Conn
	closed chan struct{}
	close  func()
}

func (l *pipeListener) Accept() (net.Conn, error) {
	select {
	case conn := <-l.conns:
		return conn, nil
	case <-l.closed:
		return nil, net.ErrClosed
	}
}

func (l *pipeListener) Close() error   { l.close(); return nil }
func (l *pipeListener) Addr() net.Addr { return &net.TCPAddr{} }
