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

	"github.com/serialspan/serialspan/bridge/internal/port"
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

// TestRealModem prints the modem lines at the begin and after each change. Then it closes
// the port while a thread waits in the kernel.
func TestRealModem(t *testing.T) {
	if *realTTY == "" {
		return // tests/vm_hotplug_test.go runs it in a guest with real drivers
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
		t.Errorf("closing took %v", took)
	}
}

// TestRealHold plays another program that has a tty: it locks the tty by flock or by
// TIOCEXCL, turns DTR and RTS off, prints a line, and keeps the tty until it is killed.
func TestRealHold(t *testing.T) {
	if *realTTY == "" {
		return // tests/vm_alone_test.go runs it in a guest with real drivers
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
	if errors.Is(err, unix.ENOTTY) { // a PTY, for TestLook
		err = nil
	}
	if err != nil {
		t.Fatal(err)
	}
	// Go ends a program in which all goroutines wait for ever. A wait for a signal
	// prevents that.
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
