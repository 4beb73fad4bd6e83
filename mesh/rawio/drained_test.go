package rawio_test

import (
	"errors"
	"math/rand/v2"
	"os"
	"runtime"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/serialspan/serialspan/mesh/rawio"
	"github.com/serialspan/serialspan/tests/seeds"
	"github.com/serialspan/serialspan/tests/wait"
)

// pipeReader reads from a pipe, and calls Drained after each short read.
type pipeReader struct {
	*rawio.File
	t     *testing.T
	in    int // the write end of the pipe
	tries int
}

func newPipeReader(t *testing.T) *pipeReader {
	t.Helper()
	var fds [2]int
	if err := unix.Pipe2(fds[:], unix.O_CLOEXEC); err != nil {
		t.Fatal(err)
	}
	f, err := rawio.NewFile(fds[0], "pipe")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		_ = f.Close()
		_ = unix.Close(fds[1])
	})
	f.Dedicate()
	if err := f.SetReadDeadline(time.Now().Add(wait.Limit)); err != nil {
		t.Fatal(err)
	}
	return &pipeReader{File: f, t: t, in: fds[1]}
}

func (r *pipeReader) send(text string) {
	if _, err := unix.Write(r.in, []byte(text)); err != nil {
		r.t.Error(err)
	}
}

// read returns up to four bytes.
func (r *pipeReader) read() (string, error) {
	buf, n := make([]byte, 4), 0
	err := r.Read(func(fd uintptr) bool {
		r.tries++
		n, _ = rawio.Read(fd, buf)
		return n > 0
	})
	if n > 0 && n < len(buf) {
		r.Drained()
	}
	return string(buf[:n]), err
}

func (r *pipeReader) want(text string) {
	r.t.Helper()
	if got, err := r.read(); got != text || err != nil {
		r.t.Fatalf("read %q, %v; want %q", got, err, text)
	}
}

func TestDrainedSkipsTheEmptyRead(t *testing.T) {
	r := newPipeReader(t)
	const rounds = 50
	for range rounds {
		time.AfterFunc(time.Millisecond, func() { r.send("a") })
		r.want("a")
	}
	if r.tries > rounds+2 { // the first Read tries immediately, and may leave a stale readiness event
		t.Errorf("%d read attempts for %d bytes, want at most %d", r.tries, rounds, rounds+2)
	}
}

// The runtime's poller reports a byte while no Read is waiting. The next Read must still return that byte.
func TestBytesBetweenTwoReadsAreNotMissed(t *testing.T) {
	r := newPipeReader(t)
	for range 3 {
		r.send("a")
		time.Sleep(20 * time.Millisecond)
		r.want("a")
	}
	r.send("abcdefghi")
	r.want("abcd")
	r.want("efgh")
	r.want("i")
}

func TestNoBurstIsLeftWaiting(t *testing.T) {
	for seed := range seeds.Few(t, 4) {
		r, random := newPipeReader(t), rand.New(rand.NewPCG(seed, 0))
		for range 500 {
			pieces, done := 1+random.IntN(6), make(chan struct{})
			yields := random.Uint64()
			go func() {
				defer close(done)
				for i := range pieces {
					if r.send("a"); yields>>i&1 != 0 {
						runtime.Gosched()
					}
				}
			}()

			for got := 0; got < pieces; {
				text, err := r.read()
				if got += len(text); err != nil {
					t.Fatalf("read failed after %d of %d bytes: %v", got, pieces, err)
				}
			}
			wait.Receive(t, "the goroutine to end", done)
		}
	}
}

func TestDeadlineOfADedicatedFile(t *testing.T) {
	for _, first := range []string{"a", "abcd"} { // a short read marks the file as drained, and a full read does not
		r := newPipeReader(t)
		r.send(first)
		r.want(first)
		r.send("b")
		if err := r.SetReadDeadline(time.Unix(1, 0)); err != nil {
			t.Fatal(err)
		}
		for range 2 {
			if got, err := r.read(); !errors.Is(err, os.ErrDeadlineExceeded) {
				t.Errorf("after %q, a read past the deadline = %q, %v; want os.ErrDeadlineExceeded", first, got, err)
			}
		}
		if err := r.SetReadDeadline(time.Now().Add(wait.Limit)); err != nil {
			t.Fatal(err)
		}
		r.want("b")
	}
}

func TestReleaseLetsALockedGoroutineRead(t *testing.T) {
	r := newPipeReader(t)
	r.send("a")
	r.want("a")
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	r.Release()
	r.send("b")
	r.want("b")
}

// Dedicate on a closed file must not leak its coroutine. The leak check in TestMain would detect that.
func TestDedicateAfterClose(t *testing.T) {
	r := newPipeReader(t)
	_ = r.Close()
	r.Dedicate()
	if _, err := r.read(); !errors.Is(err, rawio.ErrClosed) {
		t.Errorf("Read = %v, want ErrClosed", err)
	}
}

func TestCloseOfADedicatedFile(t *testing.T) {
	for _, isWaiting := range []bool{false, true} {
		r := newPipeReader(t)
		r.send("a")
		r.want("a")

		ended := make(chan error, 1)
		read := func() {
			_, err := r.read()
			ended <- err
		}
		if isWaiting {
			go read()
			time.Sleep(10 * time.Millisecond)
		}

		runtime.LockOSThread() // unlike Read, Close may be called on a locked thread
		err := r.Close()
		runtime.UnlockOSThread()
		if !isWaiting {
			read()
		}

		if readErr := wait.Receive(t, "the goroutine to end", ended); err != nil || !errors.Is(readErr, rawio.ErrClosed) {
			t.Errorf("reader waiting %v: Close = %v, Read = %v; want nil and ErrClosed", isWaiting, err, readErr)
		}
	}
}
