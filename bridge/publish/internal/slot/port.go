// Package slot holds a device's port, which may be lost and replaced while sessions
// write. It lets writers take turns, makes them wait while there is no port, and counts
// the bytes that a lost port may not have sent. It neither opens nor closes ports.
package slot

import (
	"context"
	"io"
	"time"

	"github.com/serialspan/serialspan/bridge/line"
)

// Port is an open local serial port. Read blocks until bytes arrive. Once the device is gone or the port
// is closed, every Read fails. Write blocks until the driver has accepted everything, or until the write
// deadline. TryWrite writes only what the driver accepts without blocking. One Read, one write and the
// other methods may run concurrently.
type Port interface {
	io.ReadWriteCloser
	TryWrite(p []byte) (int, error)
	SetWriteDeadline(t time.Time) error
	// Drain waits until the driver has sent what was written.
	Drain(ctx context.Context) error
	// SetLine changes the line settings immediately.
	SetLine(s line.Settings) error
	// Line returns the current line settings, or the zero value if the port has none.
	Line() line.Settings
	// PurgeInput drops received bytes that have not been read. PurgeOutput drops written bytes that have
	// not been sent.
	PurgeInput() error
	PurgeOutput() error
}
