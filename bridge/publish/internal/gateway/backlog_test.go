package gateway

import (
	"bytes"
	"net"
	"testing"
	"testing/synctest"
	"time"
)

// withGateway runs a test in virtual time. send queues bytes at the gateway, which passes them on at 1 MB/s.
func withGateway(t *testing.T, name string, test func(t *testing.T, p *Port, send func([]byte))) {
	t.Run(name, func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			near, far := net.Pipe()
			p := newPort(near, Spec{})
			defer p.Close()

			queue := make(chan []byte, 10_000)
			defer close(queue)
			go func() {
				for piece := range queue {
					if _, err := far.Write(piece); err != nil {
						return
					}
					time.Sleep(time.Millisecond)
				}
			}()

			test(t, p, func(b []byte) {
				for ; len(b) > 0; b = b[min(len(b), 1000):] {
					queue <- b[:min(len(b), 1000)]
				}
			})
			time.Sleep(time.Minute)
		})
	})
}

func purge(t *testing.T, p *Port) time.Duration {
	t.Helper()
	began := time.Now()
	if err := p.PurgeInput(); err != nil {
		t.Fatal(err)
	}
	return time.Since(began)
}

func readSome(t *testing.T, p *Port) string {
	t.Helper()
	buf := make([]byte, 2*bufferSize)
	n, err := p.Read(buf)
	if err != nil {
		t.Fatal(err)
	}
	return string(buf[:n])
}

func wantOnlyNewBytes(t *testing.T, p *Port, send func([]byte)) {
	t.Helper()
	send([]byte("new"))
	if got := readSome(t, p); got != "new" {
		t.Errorf("after the purge, the port reads %.20q, want %q", got, "new")
	}
}

func TestPurgeDropsTheBacklog(t *testing.T) {
	old := bytes.Repeat([]byte("."), 250_000)

	withGateway(t, "nobody reads", func(t *testing.T, p *Port, send func([]byte)) {
		send(old)
		time.Sleep(20 * time.Second)
		purge(t, p)
		wantOnlyNewBytes(t, p, send)
	})

	withGateway(t, "reading has just resumed", func(t *testing.T, p *Port, send func([]byte)) {
		send(old)
		time.Sleep(20 * time.Second)
		for range 10 {
			readSome(t, p)
		}
		purge(t, p)
		wantOnlyNewBytes(t, p, send)
	})

	withGateway(t, "the device never slows down", func(t *testing.T, p *Port, send func([]byte)) {
		send(bytes.Repeat(old, 20))
		time.Sleep(time.Second)
		if took := purge(t, p); took != maxPurge {
			t.Errorf("the purge took %v, want %v", took, maxPurge)
		}
	})
}

func TestPurgeWithoutBacklogDoesNotWait(t *testing.T) {
	readAll := func(t *testing.T, p *Port, n int) {
		for n > 0 {
			n -= len(readSome(t, p))
		}
	}

	for name, before := range map[string]func(*testing.T, *Port, func([]byte)){
		"a few unread bytes": func(_ *testing.T, _ *Port, send func([]byte)) {
			send(make([]byte, 100))
			time.Sleep(time.Minute)
		},
		"a fast stream that was read": func(t *testing.T, p *Port, send func([]byte)) {
			send(make([]byte, 100_000))
			time.Sleep(20 * time.Millisecond)
			readAll(t, p, 100_000)
		},
		"a backlog that was read long ago": func(t *testing.T, p *Port, send func([]byte)) {
			send(make([]byte, 100_000))
			time.Sleep(time.Minute)
			readAll(t, p, 100_000)
			time.Sleep(time.Second)
		},
	} {
		withGateway(t, name, func(t *testing.T, p *Port, send func([]byte)) {
			before(t, p, send)
			if took := purge(t, p); took != 0 {
				t.Errorf("the purge took %v, want no time", took)
			}
			wantOnlyNewBytes(t, p, send)
		})
	}
}
