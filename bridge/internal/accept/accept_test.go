package accept_test

import (
	"context"
	"errors"
	"net"
	"strings"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/serialspan/serialspan/bridge/internal/accept"
	"github.com/serialspan/serialspan/tests/wait"
)

// scripted is a listener whose Accept returns the next error of a channel, or a connection for nil.
type scripted struct {
	net.Listener
	results chan error
	closed  chan struct{}
	once    sync.Once
}

func newScripted() *scripted {
	return &scripted{results: make(chan error), closed: make(chan struct{})}
}

func (s *scripted) Accept() (net.Conn, error) {
	select {
	case err := <-s.results:
		return nil, err
	case <-s.closed:
		return nil, net.ErrClosed
	}
}

func (s *scripted) Close() error {
	s.once.Do(func() { close(s.closed) })
	return nil
}

func TestLoopOutlastsErrors(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithCancel(t.Context())
		var loop accept.Loop
		from, served, ended := newScripted(), make(chan net.Conn), make(chan error)
		go func() { ended <- loop.Run(ctx, from, func(c net.Conn) { served <- c }) }()

		for _, failure := range []error{syscall.EMFILE, syscall.ENOBUFS, syscall.EPERM} {
			began := time.Now()
			for range 20 {
				from.results <- failure
			}
			synctest.Wait()
			if text := loop.Problem().String(); !strings.Contains(text, failure.Error()) || time.Since(began) < 5*time.Second {
				t.Errorf("20 failures with %v took %v and the problem is %q, want at least 5s and that error", failure, time.Since(began), text)
			}

			from.results <- nil
			<-served
			if text := loop.Problem().String(); text != "" {
				t.Errorf("problem after a successful accept = %q, want none", text)
			}
		}

		from.results <- syscall.EMFILE
		time.Sleep(3 * time.Second)
		if text := loop.Problem().String(); text != "" {
			t.Errorf("problem while waiting for a client = %q, want none", text)
		}

		cancel()
		if err := <-ended; err != nil {
			t.Error(err)
		}
	})
}

func TestLoopEndsWithItsListener(t *testing.T) {
	for _, failure := range []error{net.ErrClosed, syscall.EINVAL} {
		from := newScripted()
		go func() { from.results <- failure }()
		if err := new(accept.Loop).Run(t.Context(), from, nil); !errors.Is(err, failure) {
			t.Errorf("Run returns %v, want %v", err, failure)
		}
		wait.Receive(t, "the close", from.closed)
	}
}
