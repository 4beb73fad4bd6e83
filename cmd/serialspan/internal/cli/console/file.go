package console

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"github.com/serialspan/serialspan/cmd/serialspan/internal/cli/output"
	"github.com/serialspan/serialspan/registry/naming"
)

const (
	// fileStep is how many bytes of a file may be in flight to the device. It is small, so that the progress is
	// accurate and Ctrl-C takes effect quickly.
	fileStep = 16 << 10
	// progressGap is the time between two progress updates.
	progressGap = 500 * time.Millisecond
)

// filePort has the methods of a port that are needed to send a file.
type filePort interface {
	Drain() error             // waits until the device has all written bytes
	ResetOutputBuffer() error // drops the bytes that the device has not received yet
}

// consoleFile sends files to the device, one at a time, as fast as the device and the pacer allow. A nil
// consoleFile is never busy.
type consoleFile struct {
	port     filePort
	pacer    *pacer // writes to port
	messages io.Writer
	sent     func(n int) // counts sent bytes

	restoreOnPanic func() // restores the terminal; deferred by the sending goroutine

	mu      sync.Mutex
	sending bool
	ended   chan struct{}      // closed after the final message about the latest file; nil before the first file
	stop    context.CancelFunc // cancels the sending of the latest file
}

// busy reports whether a file is being sent.
func (f *consoleFile) busy() bool {
	if f == nil {
		return false
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.sending
}

// start sends a file in a new goroutine. The goroutine ends after the file, after abort, or
// when the port is closed. A path that begins with ~/ is below the home directory.
func (f *consoleFile) start(path string) error {
	if rest, ok := strings.CutPrefix(path, "~/"); ok {
		if home, err := os.UserHomeDir(); err == nil {
			path = filepath.Join(home, rest)
		}
	}

	info, err := os.Stat(path) // check before opening, because opening a FIFO would block
	if err == nil && !info.Mode().IsRegular() {
		err = errors.New("not a regular file")
	}
	var file *os.File
	if err == nil {
		file, err = os.Open(path)
	}
	if err != nil {
		return fmt.Errorf("send file %q: %w", path, err)
	}

	ended := make(chan struct{})
	ctx, stop := context.WithCancel(context.Background())
	f.mu.Lock()
	before := f.ended
	f.sending = true
	f.ended = ended
	f.stop = stop
	f.mu.Unlock()

	go func() {
		defer f.restoreOnPanic()
		defer close(ended)
		defer file.Close()
		defer stop()

		if before != nil {
			<-before
		}
		outcome := f.send(ctx, file, filepath.Base(path), info.Size())
		f.mu.Lock()
		f.sending = false // clear this before the message, after which the user may start the next file
		f.mu.Unlock()
		fmt.Fprint(f.messages, outcome)
	}()
	return nil
}

// abort stops sending, and drops bytes that the device doesn't have yet.
func (f *consoleFile) abort() {
	f.mu.Lock()
	f.stop()
	f.mu.Unlock()
	f.port.ResetOutputBuffer() // unblocks Write; if this fails, Write fails too
}

// join stops sending, and waits up to timeout for the goroutine to end.
func (f *consoleFile) join(timeout time.Duration) {
	if f == nil {
		return
	}
	f.mu.Lock()
	ended, stop := f.ended, f.stop
	f.mu.Unlock()
	if ended == nil {
		return
	}
	stop()
	select {
	case <-ended:
	case <-time.After(timeout):
	}
}

// send copies the file and shows the progress. It returns the last message. Lines end with
// CR LF, since the terminal is in raw mode.
func (f *consoleFile) send(ctx context.Context, file io.Reader, name string, total int64) (outcome string) {
	began, shown := time.Now(), time.Time{}
	var done uint64
	buf := make([]byte, 1024)
	most := fileStep
	if f.pacer.hasDelays() { // a whole fileStep could take minutes
		buf = buf[:pacedPiece]
		most = pacedPiece
	}

	for {
		step, err := f.step(ctx, file, buf, most)
		done += uint64(step)
		took := time.Since(began)
		switch {
		case errors.Is(err, io.EOF):
			return fmt.Sprintf("\r\n*** sent %s: %s in %s\r\n", naming.Printable(name), output.Size(done), took.Round(100*time.Millisecond))
		case errors.Is(err, errAborted):
			return fmt.Sprintf("\r\n*** stopped: the device received %s of %s\r\n", output.Size(done), output.Size(uint64(total)))
		case err != nil:
			return fmt.Sprintf("\r\n*** send file %s: %s after %s\r\n", naming.Printable(name), naming.Printable(err.Error()), output.Size(done))
		}

		if time.Since(shown) >= progressGap {
			shown = time.Now()
			fmt.Fprintf(f.messages, "\r*** %s: %s of %s, %d %% ",
				naming.Printable(name), output.Size(done), output.Size(uint64(total)), done*100/uint64(max(total, 1)))
		}
	}
}

// errAborted means that the user stopped the sending of a file.
var errAborted = errors.New("aborted")

// step sends the next part of the file, and waits until the device has received it. The part ends once its size
// has reached most. step returns the number of bytes sent, and io.EOF with the last part.
func (f *consoleFile) step(ctx context.Context, file io.Reader, buf []byte, most int) (done int, err error) {
	for done < most && err == nil {
		var n int
		if n, err = file.Read(buf); n == 0 {
			continue
		}

		wrote, failed := f.pacer.write(ctx, buf[:n], time.Now())
		done += wrote
		f.sent(wrote)
		if ctx.Err() != nil {
			failed = errAborted
		}
		if failed != nil {
			return 0, failed
		}
	}

	if failed := f.port.Drain(); failed != nil {
		return 0, failed
	}
	if ctx.Err() != nil {
		return 0, errAborted
	}
	return done, err
}
