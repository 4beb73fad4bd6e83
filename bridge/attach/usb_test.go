package attach_test

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/serialspan/serialspan/bridge/attach"
	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/bridge/internal/bridgetest"
	"github.com/serialspan/serialspan/bridge/line"
	"github.com/serialspan/serialspan/bridge/profile"
	"github.com/serialspan/serialspan/bridge/publish"
	"github.com/serialspan/serialspan/bridge/session"
	"github.com/serialspan/serialspan/bridge/use"
	"github.com/serialspan/serialspan/registry"
)

// usbFixture has a device with modem lines, and a virtual stick for it.
type usbFixture struct {
	*bridgetest.Fixture
	attacher *attach.Attacher
	link     string

	mu      sync.Mutex
	drivers []*usbDriver // one for each stick plugged in so far
	missing bool         // the registry lacks the device
}

type memSocket struct{ *bridgetest.Stream }

func (memSocket) SyscallConn() (syscall.RawConn, error) { return nil, errors.ErrUnsupported }

// withUSBFixture runs a test in virtual time. The rule's line is 19200n81.
func withUSBFixture(t *testing.T, rule profile.Rule, device profile.Candidate, test func(*testing.T, *usbFixture)) {
	synctest.Test(t, func(t *testing.T) {
		rule.Match, rule.Name, rule.Line = profile.Match{VID: device.Hardware.VID}, "lab", line.Settings{Baud: 19200, DataBits: 8}
		w := &usbFixture{link: filepath.Join(t.TempDir(), "tty")}
		w.Fixture = bridgetest.NewFixture(t, publish.Config{Policy: profile.Policy{Rules: []profile.Rule{rule}}}, device)
		defer w.Close()
		w.Device("lab")

		uses := w.Uses(1, 0)
		w.attacher = attach.New(attach.Config{Dial: uses.Dial, Logger: w.Logger("consumer"), Resolve: func(context.Context, string) (use.Target, error) {
			w.mu.Lock()
			defer w.mu.Unlock()
			if w.missing {
				return use.Target{}, registry.ErrNotFound
			}
			return use.Target{Owner: bridgetest.Owner, Device: "lab", RuleLine: rule.Line}, nil
		}})
		w.attacher.PlayKernel(func() (attach.USBSocket, error) {
			kernel, chip := bridgetest.NewStreams(1 << 16)
			w.mu.Lock()
			defer w.mu.Unlock()
			w.drivers = append(w.drivers, newUSBDriver(kernel))
			return memSocket{chip}, nil
		}, func(s line.Settings) { w.tty().preset(s) })

		w.Running.Go(func() { _ = w.attacher.Run(w.Ctx) })
		<-w.attacher.Started()
		if _, err := w.attacher.Attach(client.AttachmentSpec{Device: "lab", USB: client.File{Link: w.link}}, attach.Requester{}); err != nil {
			t.Fatal(err)
		}

		test(t, w)
	})
}

// tty returns the driver of the latest stick.
func (w *usbFixture) tty() *usbDriver {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.drivers[len(w.drivers)-1]
}

func (w *usbFixture) port() *bridgetest.Port { return w.Port(bridgetest.Pinned.Path) }

// wantOutputs checks the sequence of DTR, RTS and break states, ignoring repeats.
func (w *usbFixture) wantOutputs(want ...string) {
	w.T.Helper()
	var have []string
	for _, text := range w.port().Happened() {
		_, state, _ := strings.Cut(text, " ")
		have = append(have, state)
	}
	if have = slices.Compact(have); !slices.Equal(have, want) {
		w.T.Errorf("the outputs were %q, want %q", have, want)
	}
}

func TestUSBSessionFollowsOpenAndClose(t *testing.T) {
	withUSBFixture(t, profile.Rule{}, bridgetest.Pinned, func(t *testing.T, w *usbFixture) {
		if target, _ := os.Readlink(w.link); !regexp.MustCompile(`^/dev/serial/by-id/usb-SerialSpan_lab_[0-9A-F]{8}-if00-port0$`).MatchString(target) {
			t.Errorf("link target = %q, want the stick's /dev/serial/by-id path", target)
		}
		if w.port().WasOpened() || w.tty().set.Baud != 19200 {
			t.Fatalf("new stick: device opened %v, settings %v, want it unopened at 19200 baud", w.port().WasOpened(), w.tty().set)
		}

		for _, throttled := range []bool{false, true} { // a throttled driver submits no more URBs
			tty, data := w.tty(), bridgetest.Noise(1, 50_000)
			tty.open()
			port := w.port()
			w.Running.Go(func() { _, _ = port.FromDevice.Write(data) })
			w.Running.Go(func() { _, _ = tty.Write(data) })
			wantRead(t, tty, data)
			wantRead(t, port.ToDevice, data)
			if s := w.Only(); s.Kind != "usb" || s.Line.String() != "19200n81" {
				t.Errorf("session = %+v, want kind usb at 19200n81", s)
			}

			tty.locked(func() { tty.throttled = throttled })
			mustWrite(t, port.FromDevice, data[:4000])
			synctest.Wait()
			tty.close()
			<-time.After(time.Second)
			if all := w.Publisher.Sessions(); len(all) != 0 {
				t.Fatalf("sessions after the close = %+v, want none", all)
			}
		}

		if err := w.attacher.Detach(w.link); err != nil {
			t.Fatal(err)
		}
		synctest.Wait()
		if _, err := os.Lstat(w.link); err == nil || !w.tty().isUnplugged() {
			t.Error("the link or the stick is still there")
		}
	})
}

// One tcsetattr call reaches the device as a single change. The requests that the kernel sends on open and close
// change nothing.
func TestUSBSetsLine(t *testing.T) {
	withUSBFixture(t, profile.Rule{}, bridgetest.Pinned, func(t *testing.T, w *usbFixture) {
		tty, meter := w.tty(), line.Settings{Baud: 115200, DataBits: 7, Parity: line.ParityEven, Flow: line.FlowRTSCTS}
		tty.open()
		tty.tcsetattr(meter)
		tty.close()
		<-time.After(time.Minute)
		if have := w.port().Settings(); !slices.Equal(have, []line.Settings{meter}) {
			t.Errorf("the device got the settings %v, want only %v", have, meter)
		}
		tty.open()
		if have := w.Only().Line; have != meter {
			t.Errorf("settings of the next session = %v, want %v", have, meter)
		}
	})
}

func TestUSBOutputs(t *testing.T) {
	withUSBFixture(t, profile.Rule{}, bridgetest.Pinned, func(t *testing.T, w *usbFixture) {
		tty := w.tty()
		tty.open()
		tty.request(1, 0x0303, 0)
		tty.request(1, 0x0100, 0)
		tty.request(4, tty.frame()|1<<14, 0)
		tty.request(4, tty.frame(), 0)
		tty.close()
		tty.open()
		<-time.After(time.Minute)
		w.wantOutputs("dtr+rts", "rts", "break on", "break off", "none", "dtr+rts")
	})
}

func TestUSBFixedLinesIgnoreOpenAndClose(t *testing.T) {
	withUSBFixture(t, profile.Rule{DTR: line.DriveOn, RTS: line.DriveOff}, bridgetest.Pinned, func(t *testing.T, w *usbFixture) {
		tty := w.tty()
		tty.open()
		tty.request(1, 0x0101, 0) // the simulated port begins with both off
		for range 2 {
			tty.close()
			tty.open()
		}
		<-time.After(time.Minute)
		w.wantOutputs("dtr")
		// Explicit changes by the program do apply, although they look like the requests that the kernel sends on
		// close.
		tty.tcsetattr(tty.set)
		tty.request(1, 0x0300, 0)
		<-time.After(2 * time.Second)
		tty.request(1, 0x0303, 0)
		w.wantOutputs("dtr", "none", "dtr+rts")
	})
}

func TestUSBInputs(t *testing.T) {
	const cts, dcd = 1, 8
	withUSBFixture(t, profile.Rule{}, bridgetest.Pinned, func(t *testing.T, w *usbFixture) {
		tty := w.tty()
		w.Set(func() { w.Down = true })
		time.AfterFunc(200*time.Millisecond, func() { w.Set(func() { w.Down = false }) })
		tty.open()
		if have := tty.inputs(); have != cts {
			t.Errorf("inputs right after the open = %04b, want %04b", have, cts)
		}

		synctest.Wait()
		tty.locked(func() { tty.throttled = true })
		for _, on := range []bool{true, false, true} {
			w.port().Drive(line.DCD, on)
			synctest.Wait()
		}
		if have := tty.inputs(); have != cts|dcd {
			t.Errorf("inputs of a throttled tty = %04b, want %04b", have, cts|dcd)
		}

		tty.locked(func() { tty.throttled = false })
		synctest.Wait()
		if want := []byte{cts, cts | dcd, cts, cts | dcd}; !slices.Equal(tty.statuses, want) {
			t.Errorf("the driver saw %04b, want %04b", tty.statuses, want)
		}
	})
}

func TestUSBRefusalIsAProblem(t *testing.T) {
	withUSBFixture(t, profile.Rule{}, bridgetest.Zwave, func(t *testing.T, w *usbFixture) {
		tty, began := w.tty(), time.Now()
		tty.open()
		tty.inputs()
		if all := w.attacher.Problems(); len(all) != 0 || time.Since(began) != 0 {
			t.Errorf("open took %v with the problems %q, want no delay and no problems", time.Since(began), all)
		}
		tty.request(1, 0x0100, 0)
		synctest.Wait()
		if all := w.attacher.Problems(); len(all) != 1 || !strings.Contains(all[0], line.ErrNoSignals.Error()) {
			t.Errorf("problems = %q, want one with %q", all, line.ErrNoSignals)
		}
	})
}

// A program closes before the consumer learns that the device has no modem lines. The kernel's attempt to drop
// them must not be reported as a problem.
func TestUSBCloseIsNoProblem(t *testing.T) {
	withUSBFixture(t, profile.Rule{}, bridgetest.Zwave, func(t *testing.T, w *usbFixture) {
		w.Set(func() { w.Down = true })
		w.tty().open()
		w.tty().close()
		synctest.Wait()
		w.Set(func() { w.Down = false })
		<-time.After(5 * time.Second)
		if all := w.attacher.Problems(); len(all) != 0 || !strings.Contains(w.Logs(), "session started") {
			t.Errorf("problems = %q, want none, and a session in the log", all)
		}
	})
}

func TestUSBLivesThroughAnOutage(t *testing.T) {
	withUSBFixture(t, profile.Rule{}, bridgetest.Pinned, func(t *testing.T, w *usbFixture) {
		tty, data := w.tty(), bridgetest.Noise(2, session.DefaultWindow+50_000)
		tty.open()
		port := w.port()

		w.Set(func() { w.Down = true })
		w.Cut()
		w.Running.Go(func() { _, _ = tty.Write(data) })
		mustWrite(t, port.FromDevice, []byte("meanwhile"))
		<-time.After(10 * time.Second)

		began := time.Now()
		tty.request(1, 0x0100, 0) // turn DTR off while the session's send buffer is full
		if tty.inputs(); time.Since(began) != 0 {
			t.Errorf("control requests took %v, want no delay", time.Since(began))
		}

		w.Set(func() { w.Down = false })
		wantRead(t, port.ToDevice, data)
		wantRead(t, tty, []byte("meanwhile"))
		if s := w.attacher.Statuses()[0]; s.Gaps != 0 || s.Resumed != 1 {
			t.Errorf("status = %+v, want one resume and no gaps", s)
		}
	})
}

func TestUSBIsUnpluggedAfterHold(t *testing.T) {
	for name, isOpen := range map[string]bool{"in use": true, "unused": false} {
		t.Run(name, func(t *testing.T) {
			withUSBFixture(t, profile.Rule{}, bridgetest.Pinned, func(t *testing.T, w *usbFixture) {
				first := w.tty()
				target, _ := os.Readlink(w.link)
				away := func(is bool) {
					w.Set(func() { w.Down = is })
					w.Cut()
					w.mu.Lock()
					defer w.mu.Unlock()
					w.missing = is && !isOpen // in the "in use" case, the registry still lists the device
				}

				if isOpen {
					first.open()
					first.request(1, 0x0303, 0)
					synctest.Wait()
				}

				away(true)
				if <-time.After(session.DefaultHold - time.Second); first.isUnplugged() {
					t.Fatal("unplugged within the hold time")
				}
				if <-time.After(5 * time.Second); !first.isUnplugged() {
					t.Fatal("the stick is still plugged in after the hold time")
				}

				<-time.After(time.Hour)
				if err := w.attacher.Statuses()[0].Err; w.tty() != first || err == nil || !strings.Contains(err.Error(), "unplugged until") {
					t.Fatalf("new stick: %v, status error: %v, want the stick to stay unplugged and the status to say so", w.tty() != first, err)
				}

				away(false)
				<-time.After(3 * time.Second)
				if now, _ := os.Readlink(w.link); w.tty() == first || now != target {
					t.Fatalf("new stick: %v, link target %q, want a new stick at %q", w.tty() != first, now, target)
				}

				w.tty().open()
				mustWrite(t, w.tty(), []byte("back"))
				wantRead(t, w.port().ToDevice, []byte("back"))
				if isOpen {
					w.wantOutputs("dtr+rts")
				}
			})
		})
	}
}

func TestUSBComesBackAfterTheKernelHasDisconnectedIt(t *testing.T) {
	withUSBFixture(t, profile.Rule{}, bridgetest.Pinned, func(t *testing.T, w *usbFixture) {
		first := w.tty()
		first.open()
		synctest.Wait()
		_ = first.conn.Close()
		<-time.After(2 * time.Second)
		if all := w.Publisher.Sessions(); len(all) != 0 || w.tty() == first {
			t.Errorf("new stick: %v, sessions %+v, want a new stick and no sessions", w.tty() != first, all)
		}
	})
}
