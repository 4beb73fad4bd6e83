package settings_test

import (
	"os"
	"path/filepath"
	"runtime"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/serialspan/serialspan/cmd/serialspan/internal/agent/settings"
	"github.com/serialspan/serialspan/configs"
)

func TestUnreadableStateLocksOnlyItsConfiguration(t *testing.T) {
	config := configs.Default()
	config.File, config.Node.StateDir = filepath.Join(t.TempDir(), configs.FileName), filepath.Join(t.TempDir(), "state")
	if err := os.Mkdir(config.Node.StateDir, 0); err != nil {
		t.Fatal(err)
	}
	runtime.LockOSThread() // this thread drops root's capabilities, and ends with the test
	var none [2]unix.CapUserData
	if err := unix.Capset(&unix.CapUserHeader{Version: unix.LINUX_CAPABILITY_VERSION_3}, &none[0]); err != nil {
		t.Fatal(err)
	}
	for dir, want := range map[string]bool{"": false, config.Node.StateDir: true} {
		t.Setenv("SERIALSPAN_NODE_STATE_DIR", dir)
		if have := settings.WouldLock(config, false); have != want {
			t.Errorf("WouldLock with state directory %q in the environment = %v, want %v", dir, have, want)
		}
	}
}
