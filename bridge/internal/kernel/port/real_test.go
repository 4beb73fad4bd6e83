//go:build !portable

package port_test

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/serialspan/serialspan/bridge/internal/kernel/port"
	"github.com/serialspan/serialspan/bridge/line"
	"github.com/serialspan/serialspan/tests/wait"
)

// These tests need a real driver. They run in a virtual machine, for which tests/ builds
// this package's test binary.
var (
	realTTY     = flag.String("tty", "", "a tty with modem lines, for the tests on a real driver")
	realHold    = flag.String("hold", "", "flock or exclusive, for TestRealHold")
	realChanges = flag.Int("changes", 1, "how many changes of its modem lines TestRealModem waits for")
)

// TestRealModem prints the modem lines at the start and after each change. It then closes the port while a thread
// is blocked in the kernel.
func TestRealModem(t *testing.T) {
	if *realTTY == "" {
		return // tests/vm/hotplug_test.go runs it in a guest with real drivers
	}

	p := open(t, port.Config{Path: *realTTY, DTR: line.DriveOff, RTS: line.DriveOff})
	told := make(chan line.ModemLines, 100)
	ended := make(chan error, 1)
	go func() {
		ended <- p.WatchModem(context.Background(), func(on line.ModemLines) { told <- on })
	}()
	for range *realChanges + 1 {
		fmt.Fprintf(os.Stdout, "modem %v\n", wait.Receive(t, "a change of the lines", told))
	}

	began := time.Now()
	if err := p.Close(); err != nil && !errors.Is(err, port.ErrClosed) {
		t.Error(err)
	}
	if err := <-ended; err != nil {
		t.Error(err)
	}
	if took := time.Since(began); took > 2*time.Second {
		t.Errorf("Close took %v, want at most 2s", took)
	}
}

// TestRealHold acts as another program that is using a tty. It locks the tty with flock or TIOCEXCL, lowers DTR
// and RTS, prints "held", and waits to be killed.
func TestRealHold(t *testing.T) {
	if *realTTY == "" {
		return // tests/vm/port_selection_test.go runs it in a guest with real drivers
	}

	fd := int(openPlain(t, *realTTY).Fd())
	var err error
	if *realHold == "flock" {
		err = unix.Flock(fd, unix.LOCK_EX|unix.LOCK_NB)
	} else {
		err = unix.IoctlSetInt(fd, unix.TIOCEXCL, 0)
	}
	if err == nil {
		err = unix.IoctlSetPointerInt(fd, unix.TIOCMBIC, unix.TIOCM_DTR|unix.TIOCM_RTS)
	}
	if errors.Is(err, unix.ENOTTY) { // TestLook passes a PTY, which has no modem lines
		err = nil
	}
	if err != nil {
		t.Fatal(err)
	}

	// Wait for a signal, because blocking forever would trigger Go's deadlock detector.
	killed := make(chan os.Signal, 1)
	signal.Notify(killed, unix.SIGTERM)
	fmt.Fprintln(os.Stdout, "held")
	<-killed
}

func openPlain(t *testing.T, path string) *os.File {
	t.Helper()
	f, err := os.OpenFile(path, os.O_RDWR|unix.O_NOCTTY|unix.O_NONBLOCK, 0)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = f.Close() })
	return f
}
