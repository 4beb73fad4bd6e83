package intercept_test

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"go.uber.org/goleak"
	"golang.org/x/sys/unix"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/bridge/intercept"
	"github.com/serialspan/serialspan/bridge/internal/bridgetest"
	"github.com/serialspan/serialspan/bridge/line"
	"github.com/serialspan/serialspan/bridge/profile"
	"github.com/serialspan/serialspan/bridge/publish"
	"github.com/serialspan/serialspan/registry"
	"github.com/serialspan/serialspan/tests/wait"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

func TestOnlyCallsAboutAPortAreAnswered(t *testing.T) {
	published := make(chan struct{}, 1)
	f := bridgetest.NewFixture(t, publish.Config{
		Policy: profile.Policy{Rules: []profile.Rule{{Name: "dev", Match: profile.Match{Path: bridgetest.Pinned.Path}}}},
		OnDevices: func(d []registry.Device) {
			if len(d) > 0 && len(published) == 0 {
				published <- struct{}{}
			}
		},
	}, bridgetest.Pinned)
	defer f.Close()
	wait.Receive(t, "the published device", published)

	uses, link := f.Uses(1, 0), filepath.Join(t.TempDir(), "tty")
	agent, note := client.New(client.Config{Sessions: &uses}), func(err error) { t.Error(err) }
	if _, err := intercept.Open(t.Context(), agent, []intercept.Device{{Name: "dev", Link: link}, {Name: "other"}}, note); !errors.Is(err, client.NotFound) {
		t.Errorf("Open with a missing device = %v, want NotFound", err)
	}
	if _, err := os.Lstat(link); err == nil {
		t.Error("the failed open has left a link")
	}

	ports, err := intercept.Open(t.Context(), agent, []intercept.Device{{Name: "dev", Link: link}}, note)
	if err != nil {
		t.Fatal(err)
	}
	defer ports.Close(t.Context())

	for path, want := range map[string]error{ports.Paths[0]: nil, "/dev/ptmx": unix.ENOTTY, "/missing": unix.EBADF} {
		fd, _ := unix.Open(path, unix.O_RDWR|unix.O_NOCTTY|unix.O_CLOEXEC, 0)
		defer unix.Close(fd)
		if ports.Do(func() { err = unix.IoctlSetPointerInt(fd, unix.TIOCMSET, unix.TIOCM_RTS) }); err != want {
			t.Errorf("TIOCMSET on %s: %v, want %v", path, err, want)
		}
		if want == nil {
			f.Set(func() {
				if on, _ := f.Ports[bridgetest.Pinned.Path].Modem(); on&line.ModemOutputs != line.RTS {
					t.Errorf("modem lines after TIOCMSET = %v, want RTS on and DTR off", on)
				}
			})
		}
	}
}

func TestUnsupportedHangup(t *testing.T) {
	agent := client.New(client.Config{Socket: filepath.Join(t.TempDir(), "none")})
	for _, d := range []intercept.Device{
		{Name: "dev", Hangup: client.HangupNever, Wait: true},
		{Name: "dev", Hangup: client.HangupReplug},
		{Name: "dev", Hangup: "nevr"},
	} {
		if _, err := intercept.Open(t.Context(), agent, []intercept.Device{d}, func(error) {}); !errors.Is(err, client.Invalid) {
			t.Errorf("Open with %+v = %v, want Invalid", d, err)
		}
	}
}
