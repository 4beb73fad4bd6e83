package device_test

import (
	"bytes"
	"testing"
	"testing/synctest"
	"time"

	"github.com/serialspan/serialspan/bridge/internal/bridgetest"
	"github.com/serialspan/serialspan/bridge/line"
	"github.com/serialspan/serialspan/bridge/profile"
	"github.com/serialspan/serialspan/bridge/session"
	"github.com/serialspan/serialspan/mesh/identity"
)

const (
	xonxoff = "9600n81/xonxoff"
	rtscts  = "9600n81/rtscts"
)

var (
	flushed   = session.Control{Kind: session.KindFlushed}
	drain     = session.Control{Kind: session.KindModem}
	moreBytes = session.Control{} // makes play write a byte
)

func (p pausedPrinter) play(steps ...session.Control) {
	for _, c := range steps {
		if c.Kind == moreBytes.Kind {
			p.peer.Write([]byte{1})
		} else {
			p.peer.Control(c)
		}
		synctest.Wait()
	}
}

// next ends p's session, and returns the session of the next program.
func (p pausedPrinter) next(t *testing.T, f *bridgetest.Fixture, id byte, settings string) pausedPrinter {
	t.Helper()
	p.peer.Close()
	synctest.Wait()

	peer, err := f.TryOwner(identity.NodeID{7}, session.Open{Device: "board", ID: session.ID{id}, Line: settings})
	if err != nil {
		t.Fatal(err)
	}
	return pausedPrinter{peer, p.port}
}

// TestFlushEndsTheWait checks how long the controls behind held bytes wait, and what becomes of those bytes.
func TestFlushEndsTheWait(t *testing.T) {
	const atOnce, usual, pause, never = time.Second, 6 * time.Second, 30 * time.Second, 10 * time.Minute
	type steps = []session.Control
	for _, test := range []struct {
		name, line string
		taken      int
		steps      steps
		wait       time.Duration
		wantHeld   int
	}{
		{"new settings", xonxoff, 100, steps{flushed, otherLine}, usual, heldBytes},
		{"a flush after new settings", xonxoff, 100, steps{otherLine, flushed}, usual, heldBytes},
		{"bytes after new settings", xonxoff, 100, steps{flushed, otherLine, moreBytes}, usual, heldBytes + 1},
		{"bytes after new settings, and a close", xonxoff, 100, steps{flushed, otherLine, moreBytes, nextJobWaits}, atOnce, heldBytes + 1},
		{"restored settings", rtscts, 0, steps{flushed, otherLine, lastClose, drain, nextJobWaits}, atOnce, 0},
		{"a close", rtscts, 0, steps{flushed, lastClose, drain, nextJobWaits}, 2 * atOnce, heldBytes},
		{"exactly one chunk", xonxoff, 1280, steps{flushed, drain, nextJobWaits}, atOnce, heldBytes},

		{"more than one chunk", xonxoff, 1281, steps{flushed, drain, nextJobWaits}, pause, heldBytes},
		{"more than one chunk, and new settings", xonxoff, 1281, steps{flushed, otherLine}, never, heldBytes},
		{"bytes after the flush", xonxoff, 100, steps{flushed, moreBytes, drain, nextJobWaits}, pause, heldBytes + 1},
		{"bytes after the flush, and new settings", xonxoff, 100, steps{flushed, moreBytes, otherLine}, never, heldBytes + 1},
		{"nobody waits", xonxoff, 100, steps{flushed, drain, {Kind: session.KindDone}}, pause, heldBytes},
	} {
		t.Run(test.name, func(t *testing.T) {
			withBoard(t, profile.Rule{}, func(t *testing.T, f *bridgetest.Fixture) {
				p := startPausedPrinter(f, test.line, test.taken)
				p.play(test.steps...)

				took := timeUntil(func() bool { return p.peer.Unconfirmed() == 0 })
				if took < test.wait || took > test.wait+2*time.Second || p.held() != test.wantHeld {
					t.Errorf("the wait ended after %v with %d bytes in the driver, want %v and %d bytes", took, p.held(), test.wait, test.wantHeld)
				}
				if losses := p.peer.Told(session.KindLoss); (len(losses) > 0) != (test.wantHeld == 0) {
					t.Errorf("the consumer was told of the losses %+v, with %d bytes in the driver", losses, p.held())
				}
			})
		})
	}
}

// TestFlushedJobLargerThanTheDriver flushes and closes before the printer has accepted anything, while the next job
// waits. The job must stay whole, wherever the printer pauses.
func TestFlushedJobLargerThanTheDriver(t *testing.T) {
	job := bridgetest.Noise(1, 10000)
	for _, pauseAt := range []int{0, 400, 1500} {
		withBoard(t, profile.Rule{}, func(t *testing.T, f *bridgetest.Fixture) {
			p := pausedPrinter{peer: f.DialOwner(session.Open{Device: "board", Line: xonxoff}), port: f.Port(bridgetest.Pinned.Path)}
			p.port.Pace()
			p.peer.Write(job)
			p.play(flushed, drain, nextJobWaits)

			var printed []byte
			for chunk := make([]byte, 100); ; time.Sleep(100 * time.Millisecond) {
				if len(printed) == pauseAt {
					time.Sleep(20 * time.Second)
				}
				if p.held() == 0 {
					break
				}
				n, _ := p.port.ToDevice.Read(chunk)
				printed = append(printed, chunk[:n]...)
			}

			if !bytes.Equal(printed, job) {
				t.Errorf("with a pause after %d bytes, %d were printed, want the job of %d", pauseAt, len(printed), len(job))
			}
		})
	}
}

// TestNextProgramAfterAFlush checks that flushed bytes in the driver only give way to different line settings.
func TestNextProgramAfterAFlush(t *testing.T) {
	type steps = []session.Control
	for _, test := range []struct {
		name, line string
		taken      int
		first      steps
		nextLine   string
		next       steps
		wantHeld   int
	}{
		{name: "no XON/XOFF", line: xonxoff, taken: 1, first: steps{flushed}, nextLine: "9600n81"},
		{name: "no RTS/CTS", line: rtscts, first: steps{flushed}, nextLine: "9600n81"},
		{name: "settings after the open", line: xonxoff, taken: 1, first: steps{flushed}, nextLine: xonxoff, next: steps{otherLine}},

		{name: "the next receipt", line: xonxoff, taken: 100, first: steps{flushed}, nextLine: xonxoff, wantHeld: heldBytes},
		{name: "no flush", line: xonxoff, taken: 100, nextLine: "19200n81/xonxoff", wantHeld: heldBytes},
		{name: "a long job", line: xonxoff, taken: 2000, first: steps{flushed}, nextLine: "19200n81/xonxoff", wantHeld: heldBytes},
		{
			name: "only the next program flushes", line: xonxoff, taken: 100,
			nextLine: xonxoff, next: steps{moreBytes, flushed, otherLine, nextJobWaits}, wantHeld: heldBytes + 1,
		},
	} {
		t.Run(test.name, func(t *testing.T) {
			withBoard(t, profile.Rule{}, func(t *testing.T, f *bridgetest.Fixture) {
				p := startPausedPrinter(f, test.line, test.taken)
				p.play(test.first...)

				began := time.Now()
				p = p.next(t, f, 7, test.nextLine)
				p.play(test.next...)
				time.Sleep(3*time.Second - time.Since(began))

				if held := p.held(); held != test.wantHeld {
					t.Errorf("after 3 s, the driver has %d bytes, want %d", held, test.wantHeld)
				}
				if lost := f.Publisher.Totals()["board"].Lost; (lost == heldBytes) != (test.wantHeld == 0) {
					t.Errorf("%d bytes count as lost, want the %d in the driver if they were dropped, and otherwise none", lost, heldBytes)
				}
				if now := p.port.Line(); test.wantHeld == 0 && now.Flow != line.FlowNone {
					t.Errorf("after 3 s, the settings are %v, want no flow control", now)
				}
			})
		})
	}
}
