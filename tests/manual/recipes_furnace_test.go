package manual

import (
	"bufio"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/tests/internal/lab"
	"github.com/serialspan/serialspan/tests/internal/recipe"
	"github.com/serialspan/serialspan/tests/wait"
)

// playFurnace: a program opens its port once, and sends a frame ten times a second. One outage is shorter than
// the hold time, and one is longer. No old frame may reach the bus, and the program must continue after both.
func playFurnace(t *testing.T, r *recipe.Recipe) {
	// max_stale is 1 s, plus the time in flight. Without max_stale, frames would arrive 12 s late.
	const tooOld = 6 * time.Second
	shed, bus := r.NewHost("shed"), lab.NewTTY(t)
	shed.PlugNumbered("ttyUSB0", bus.Path, recipe.FTDI, "RS-485 adapter", "A1B2C3D4")
	shed.Launch()
	r.Run("publish")
	server := r.NewHost("server").Launch()
	server.WaitDevice("furnace")
	r.Run("attach")
	link := r.Quoted("program at `(.*?)`")[0]
	program := server.Open(link)

	began := time.Now()
	var newest atomic.Int64 // when the latest frame on the bus was written, since began
	var running sync.WaitGroup
	running.Go(func() {
		for t.Context().Err() == nil {
			if _, err := fmt.Fprintln(program, int64(time.Since(began))); err != nil && t.Context().Err() == nil {
				t.Errorf("the program's write failed: %v", err)
				return
			}
			lab.Pass(t, 100*time.Millisecond)
		}
	})

	running.Go(func() {
		for frames := bufio.NewScanner(bus); frames.Scan() && t.Context().Err() == nil; {
			var written time.Duration
			if _, err := fmt.Sscan(frames.Text(), &written); err != nil {
				t.Errorf("the bus got %q, want a whole frame", frames.Text())
			} else if age := time.Since(began) - written; age > tooOld {
				t.Errorf("a frame reached the bus %v late, want at most %v", age, tooOld)
			}
			newest.Store(int64(written))
		}
	})
	t.Cleanup(func() {
		_ = bus.SetDeadline(time.Now())
		_ = program.SetDeadline(time.Now())
		running.Wait()
	})

	awaitNewFrame := func() {
		now := time.Since(began)
		wait.Until(t, "a new frame reaches the bus", func() bool { return time.Duration(newest.Load()) > now })
	}

	awaitNewFrame()
	r.Network.CutOff(t, shed.Namespace, lab.Drop, 12*time.Second)
	awaitNewFrame()

	mend := r.Network.Cut(t, shed.Namespace, lab.Drop)
	server.WaitAttachment(link, client.AttachmentWaiting) // the hold time has expired
	mend()
	awaitNewFrame()
}
