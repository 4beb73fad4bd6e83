package port_test

import (
	"context"
	"encoding/binary"
	"slices"
	"sync"
	"sync/atomic"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/serialspan/serialspan/bridge/internal/kernel/port"
	"github.com/serialspan/serialspan/bridge/internal/kernel/seccomp"
	"github.com/serialspan/serialspan/bridge/line"
	"github.com/serialspan/serialspan/tests/wait"
)

// The owner also calls Modem after setting outputs, and may see a DCD pulse that falls between two polls.
// WatchModem must then report that DCD is off again.
func TestWatchModemCorrectsAnotherRead(t *testing.T) {
	_, path := stick(t)
	p := open(t, port.Config{Path: path})
	driver, err := seccomp.Listen(seccomp.Config{Requests: []uint32{unix.TIOCMGET}})
	if err != nil {
		t.Fatal(err)
	}

	var bits atomic.Uint32
	var serving sync.WaitGroup
	defer serving.Wait()
	defer driver.Close()
	serving.Go(func() {
		for call, err := driver.Receive(); err == nil; call, err = driver.Receive() {
			_ = call.Write(binary.NativeEndian.AppendUint32(nil, bits.Load())) // a failure would show up in seen
			call.Respond(0)
		}
	})

	ctx, cancel := context.WithTimeout(t.Context(), wait.Limit)
	defer cancel()
	var seen []line.ModemLines
	driver.Do(func() {
		err = p.WatchModem(ctx, func(on line.ModemLines) {
			if seen = append(seen, on); len(seen) > 1 {
				cancel()
				return
			}
			bits.Store(unix.TIOCM_CD)
			between, _ := p.Modem()
			seen = append(seen, between)
			bits.Store(0)
		})
	})

	if want := []line.ModemLines{0, line.DCD, 0}; err != nil || !slices.Equal(seen, want) {
		t.Errorf("the lines were %v, want %v; the error is %v", seen, want, err)
	}
}
