package attach_test

import (
	"net"
	"os"
	"sync"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/serialspan/serialspan/bridge/attach"
	"github.com/serialspan/serialspan/bridge/attach/internal/vhci"
	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/bridge/line"
	"github.com/serialspan/serialspan/bridge/profile"
	"github.com/serialspan/serialspan/bridge/session"
	"github.com/serialspan/serialspan/bridge/use"
	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/registry"
	"github.com/serialspan/serialspan/tests/wait"
)

// newUSBRestartFixture returns a fixture with a virtual USB stick, and a function that returns the current stick's
// driver.
func newUSBRestartFixture(t *testing.T) (*restartFixture, func() *usbDriver) {
	return withStick(t, func() *restartFixture { return newRestartFixture(t) })
}

// withStick creates a fixture and replaces its PTY with a virtual USB stick.
func withStick(t *testing.T, newFixture func() *restartFixture) (*restartFixture, func() *usbDriver) {
	var mu sync.Mutex
	var drivers []*usbDriver
	t.Cleanup(func() {
		for _, d := range drivers {
			_ = d.conn.Close()
			wait.Receive(t, "the unplug", d.gone)
		}
	})

	latest := func() *usbDriver {
		mu.Lock()
		defer mu.Unlock()
		return drivers[len(drivers)-1]
	}

	plug := func() (attach.USBSocket, error) {
		pair, err := unix.Socketpair(unix.AF_UNIX, unix.SOCK_STREAM|unix.SOCK_CLOEXEC, 0)
		if err != nil {
			return nil, err
		}
		file := os.NewFile(uintptr(pair[1]), "kernel")
		defer file.Close()
		kernel, err := net.FileConn(file)
		if err != nil {
			return nil, err
		}
		wait.CloseIfHung(t, "the USB socket", kernel)
		mu.Lock()
		defer mu.Unlock()
		drivers = append(drivers, newUSBDriver(kernel))
		return vhci.NewSocket(pair[0])
	}

	r := newFixture()
	r.spec.PTY, r.spec.USB = client.File{}, r.spec.PTY
	r.prepare = func(a *attach.Attacher) { a.PlayKernel(plug, func(s line.Settings) { latest().preset(s) }) }
	r.restart()
	return r, latest
}

// The agent restarts while data in both directions is queued in the session, the emulated chip and the socket.
// None may be lost.
func TestUSBRestartLosesNothing(t *testing.T) {
	r, latest := newUSBRestartFixture(t)
	tty := latest()
	r.restart()
	tty.open()
	r.becomes(use.Connected)

	up, down := everyByte(1, 300_000), everyByte(2, 100_000)
	tty.locked(func() { tty.throttled = true })
	mustWrite(t, r.stick, down)
	wait.Until(r.t, "the bytes wait for the driver", func() bool { return r.status().Received > 50_000 })

	r.reach(false)
	var writing sync.WaitGroup
	writing.Go(func() {
		_, _ = tty.Write(up)
		tty.tcsetattr(line.Settings{Baud: 1200, DataBits: 8})
	})
	wait.Until(r.t, "the session is full", func() bool { return r.status().Sent > 262144-4096 })

	for range 3 {
		r.restart()
		r.becomes(use.Holding)
	}

	r.reach(true)
	tty.locked(func() { tty.throttled = false })
	wantRead(t, tty, down[:50_000])
	r.restart()
	wantRead(t, tty, down[50_000:])
	wantRead(t, r.stick, up)
	writing.Wait()

	wait.Until(r.t, "the line is as the application has set it", func() bool {
		s := r.publisher.Sessions()
		return len(s) == 1 && s[0].Line.Baud == 1200
	})
	if s := r.status(); s.Gaps != 0 || s.Sent != 300_000 || latest() != tty {
		t.Errorf("same stick: %v, status %+v, want the same stick, 300000 bytes sent and no gaps", latest() == tty, s)
	}
}

func TestUSBRestartAfterClose(t *testing.T) {
	r, latest := newUSBRestartFixture(t)
	tty := latest()
	tty.open()
	r.becomes(use.Connected)
	r.reach(false)
	mustWrite(t, tty, []byte("last words,"))
	tty.close()
	tty.open()
	var writing sync.WaitGroup
	writing.Go(func() { _, _ = tty.Write([]byte("first words")) })
	r.restart()
	r.restart()
	r.reach(true)
	wantRead(t, r.stick, []byte("last words,first words"))
	writing.Wait()
	tty.close()
	r.released()
	r.await(registry.StateAvailable)
}

// RTS must stay off across a restart and a new session. Some UPS models treat it as the command to switch off.
func TestUSBOutputsOutliveARestartAndALostSession(t *testing.T) {
	var b linesFixture
	r, latest := withStick(t, func() *restartFixture {
		b = newLinesFixture(t, profile.Rule{})
		b.reach(true)
		return b.restartFixture
	})
	tty := latest()
	tty.open()
	tty.request(1, 0x0301, 0)
	wait.Until(r.t, "the program has set the lines", func() bool { return len(b.port.Happened()) == 1 })
	wait.Until(r.t, "the owner has reported the lines", func() bool { return tty.inputs() != 0 })
	r.restart()
	r.becomes(use.Connected)
	r.publisher.EndPeer(identity.NodeID{7}, session.CloseError{Code: session.CodeGone})
	wait.Until(r.t, "the next session restores DTR and RTS", func() bool { return len(b.port.Happened()) == 2 })
	b.wantLines("in the next session", "dtr", "dtr")
}

func TestUSBProblemOutlivesARestart(t *testing.T) {
	r, latest := newUSBRestartFixture(t)
	latest().open()
	latest().request(1, 0x0100, 0) // the device has no modem lines
	wait.Until(r.t, "a problem", func() bool { return len(r.attacher.Problems()) == 1 })
	r.restart()
	r.becomes(use.Connected)
	if all := r.attacher.Problems(); len(all) != 1 {
		t.Errorf("problems after the restart = %q, want one", all)
	}
}

func TestUSBIsReplacedAfterAKill(t *testing.T) {
	r, latest := newUSBRestartFixture(t)
	old := latest()
	old.open()
	r.becomes(use.Connected)
	r.crash(same)
	wait.Receive(t, "the unplug", old.gone)
	latest().open()
	mustWrite(t, latest(), []byte("again"))
	wantRead(t, r.stick, []byte("again"))
	if s := r.status(); s.Gaps != 1 {
		t.Errorf("status = %+v, want one gap", s)
	}
}

func TestUSBOfARemovedAttachmentIsUnplugged(t *testing.T) {
	r, latest := newUSBRestartFixture(t)
	old, link := latest(), r.spec.USB.Link
	r.spec.USB.Link += "2"
	r.restart()
	wait.Receive(t, "the unplug", old.gone)
	if target, err := os.Readlink(link); err == nil {
		t.Errorf("the link still leads to %s", target)
	}
}
