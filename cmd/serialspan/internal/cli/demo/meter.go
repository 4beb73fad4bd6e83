package demo

import (
	"context"
	"fmt"
	"io"
	"sync"
	"sync/atomic"
	"time"

	"github.com/serialspan/serialspan/cmd/serialspan/internal/chans"
)

const (
	readingInterval = 100 * time.Millisecond
	// readingFormat is the format of a reading. Its arguments are the reading's number, which starts at 1,
	// and an arbitrary power in watts.
	readingFormat = "reading %d: %d W"
)

// meter is a simulated meter that sends numbered readings.
type meter struct {
	sent atomic.Int64 // the number of the latest reading
}

// serve writes readings to port and discards its input, until ctx is done or a write fails. It closes port.
func (m *meter) serve(ctx context.Context, port io.ReadWriteCloser) error {
	var discarding sync.WaitGroup
	discarding.Go(func() { _, _ = io.Copy(io.Discard, port) })
	defer discarding.Wait()
	defer port.Close()
	defer context.AfterFunc(ctx, func() { port.Close() })() // unblocks a write
	for tick := time.Tick(readingInterval); chans.Wait(ctx, tick); {
		number := m.sent.Add(1)
		if _, err := fmt.Fprintf(port, readingFormat+"\r\n", number, 400+number*7%50); err != nil && ctx.Err() == nil {
			return fmt.Errorf("serve simulated meter: %w", err)
		}
	}
	return nil
}
