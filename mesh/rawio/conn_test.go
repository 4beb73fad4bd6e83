package rawio_test

import (
	"bytes"
	"errors"
	"io"
	"net"
	"os"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/serialspan/serialspan/mesh/rawio"
	"github.com/serialspan/serialspan/tests/wait"
)

func connPair(t *testing.T) (ends [2]net.Conn) {
	fds, err := unix.Socketpair(unix.AF_UNIX, unix.SOCK_STREAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		t.Fatal(err)
	}
	for i, fd := range fds {
		file := os.NewFile(uintptr(fd), "socket")
		defer file.Close()
		plain, err := net.FileConn(file)
		if err != nil {
			t.Fatal(err)
		}
		if ends[i] = rawio.Conn(plain); ends[i] == plain {
			t.Fatal("rawio.Conn returned the net.UnixConn unwrapped")
		}
		t.Cleanup(func() { ends[i].Close() })
		wait.CloseIfHung(t, "the connection", ends[i])
	}
	return ends
}

func TestConnCarriesAllBytesAndThenEnds(t *testing.T) {
	ends := connPair(t)
	sent := bytes.Repeat([]byte("more than a socket holds"), 100_000)
	go func() {
		defer ends[0].Close()
		_, _ = ends[0].Write(sent)
	}()
	if got, err := io.ReadAll(ends[1]); err != nil || !bytes.Equal(got, sent) {
		t.Errorf("read %d bytes, %v; want the %d bytes that were sent", len(got), err, len(sent))
	}
	if _, err := ends[1].Write(sent); !errors.Is(err, unix.EPIPE) {
		t.Errorf("Write to a closed peer = %v, want EPIPE", err)
	}
}

func TestConnDeadlinesAndClose(t *testing.T) {
	c, b := connPair(t)[0], make([]byte, 1<<24)
	calls := map[string]func([]byte) (int, error){"read": c.Read, "write": c.Write}
	for _, ahead := range []time.Duration{-time.Hour, 10 * time.Millisecond} {
		for name, call := range calls {
			_ = c.SetDeadline(time.Now().Add(ahead))
			if n, err := call(b); !errors.Is(err, os.ErrDeadlineExceeded) || ahead < 0 && n > 0 {
				t.Errorf("%s with a deadline in %v = %d, %v; want os.ErrDeadlineExceeded, and 0 bytes if it had passed", name, ahead, n, err)
			}
		}
	}

	_ = c.SetDeadline(time.Time{})
	results := make(chan error)
	for _, call := range calls {
		go func() {
			_, err := call(make([]byte, 1<<20))
			results <- err
		}()
	}
	c.Close()
	for range calls {
		if err := wait.Receive(t, "a result", results); !errors.Is(err, net.ErrClosed) {
			t.Errorf("a call interrupted by Close returned %v, want net.ErrClosed", err)
		}
	}
}

// The race detector must see a happens-before edge from a Write to the matching Read. Otherwise this test fails
// with -race.
func TestConnOrdersMemory(t *testing.T) {
	ends := connPair(t)
	said := ""
	go func() {
		said = "before the byte"
		_, _ = ends[0].Write([]byte{1})
	}()
	if _, err := ends[1].Read(make([]byte, 1)); err != nil || said != "before the byte" {
		t.Errorf("after Read, the variable is %q (error: %v), want \"before the byte\"", said, err)
	}
}
