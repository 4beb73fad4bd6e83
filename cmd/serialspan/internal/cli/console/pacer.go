package console

import (
	"context"
	"sync"
	"time"

	"github.com/serialspan/serialspan/bridge/line"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/chans"
)

// pacedPiece is the maximum size of a pacer's write. It is small, because written bytes cannot be cancelled.
const pacedPiece = 64

// pacedPort has the methods of a port that a pacer needs.
type pacedPort interface {
	WriteAged(p []byte, waited time.Duration) (int, error)
	IsStale(waited time.Duration) bool
	Line() line.Settings
}

// pacer writes to a device with pauses between characters and between lines. If no delays are set, it writes
// immediately. It is safe for concurrent use, but the pauses are only correct with one writer at a time.
//
// A pause begins when the serial line has had time to transmit the preceding bytes. Otherwise 80 characters at
// 9600 baud would use up a pause of 80 ms. The pacer calculates that time instead of asking the device's host,
// which would add a round trip to each pause. A byte enters the session only after its pause, so the pause counts
// towards max_stale only during an outage.
type pacer struct {
	port                 pacedPort
	charDelay, lineDelay time.Duration

	mu   sync.Mutex
	last byte      // the last byte that was written
	idle time.Time // when the serial line will have transmitted that byte; zero before the first write
}

// hasDelays reports whether the pacer makes any pause.
func (p *pacer) hasDelays() bool { return p.charDelay > 0 || p.lineDelay > 0 }

// pause returns the time between two bytes. A line ends with CR, LF or CR LF.
func (p *pacer) pause(before, next byte) time.Duration {
	isLineEnd := before == '\n' || (before == '\r' && next != '\n')
	if isLineEnd {
		return max(p.charDelay, p.lineDelay)
	}
	return p.charDelay
}

// write writes all of b, with the pauses. It returns an error if ctx ends during a pause.
func (p *pacer) write(ctx context.Context, b []byte, typedAt time.Time) (done int, err error) {
	if !p.hasDelays() {
		return p.port.WriteAged(b, time.Since(typedAt))
	}
	for done < len(b) && err == nil {
		if err := p.await(ctx, b[done]); err != nil {
			return done, err
		}
		var n int
		n, err = p.writePiece(p.firstPiece(b[done:], typedAt), typedAt)
		done += n
	}
	return done, err
}

// await waits until the byte next may be written. It fails if ctx is done.
func (p *pacer) await(ctx context.Context, next byte) error {
	p.mu.Lock()
	due := p.idle.Add(p.pause(p.last, next))
	p.mu.Unlock()
	chans.Sleep(ctx, time.Until(due))
	return ctx.Err()
}

// firstPiece returns the first bytes of b that have no pause between them. Stale bytes need none, because the
// port drops them.
func (p *pacer) firstPiece(b []byte, typedAt time.Time) []byte {
	if p.port.IsStale(time.Since(typedAt)) {
		return b
	}

	n := min(len(b), 1)
	for n < min(len(b), pacedPiece) && p.pause(b[n-1], b[n]) == 0 {
		n++
	}
	return b[:n]
}

// writePiece writes a result of firstPiece immediately, and records when the next pause begins.
func (p *pacer) writePiece(piece []byte, typedAt time.Time) (int, error) {
	n, err := p.port.WriteAged(piece, time.Since(typedAt))
	if n > 0 && !p.port.IsStale(time.Since(typedAt)) {
		idle := time.Now().Add(timeOnLine(p.port.Line(), n))
		p.mu.Lock()
		defer p.mu.Unlock()
		p.last = piece[n-1]
		p.idle = idle
	}
	return n, err
}

// timeOnLine returns how long a serial line takes to transmit n characters, or 0 if its settings are unknown.
// One and a half stop bits count as two.
func timeOnLine(s line.Settings, n int) time.Duration {
	if s.Baud == 0 {
		return 0
	}
	bits := 2 + int(s.DataBits) // with the start bit and one stop bit
	if s.Parity != line.ParityNone {
		bits++
	}
	if s.StopBits != line.StopOne {
		bits++
	}
	return time.Duration(n*bits) * time.Second / time.Duration(s.Baud)
}
