//go:build portable

package port

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/serialspan/serialspan/bridge/line"
)

func TestListIn(t *testing.T) {
	dev := t.TempDir()
	for _, name := range []string{"cu.usbserial-10", "tty.usbserial-10", "cu.usbserial-2", "cu.Bluetooth-Incoming-Port", "cu.debug-console", "cuaU0", "cuaU0.lock", "ttys001", "null"} {
		if err := os.WriteFile(filepath.Join(dev, name), nil, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	at := func(name string, skip Skip) Candidate {
		return Candidate{Path: filepath.Join(dev, name), Name: name, Skip: skip}
	}
	want := []Candidate{
		at("cu.Bluetooth-Incoming-Port", SkipNoHardware), at("cu.debug-console", SkipConsole),
		at("cu.usbserial-2", SkipNone), at("cu.usbserial-10", SkipNone), at("cuaU0", SkipNone),
	}
	if have, err := listIn(dev); err != nil || !slices.Equal(have, want) {
		t.Errorf("the ports are %v, %v; want %v", have, err, want)
	}
}

// RS-485 must be rejected before the port is opened, because opening it changes DTR and RTS.
func TestRS485IsRefused(t *testing.T) {
	_, err := Open(Config{Path: filepath.Join(t.TempDir(), "none"), RS485: line.RS485{On: true}})
	if !errors.Is(err, ErrNoRS485) {
		t.Errorf("Open = %v, want ErrNoRS485", err)
	}
}

func TestLookAtMissingPort(t *testing.T) {
	if err := Look(filepath.Join(t.TempDir(), "none")); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("Look = %v, want fs.ErrNotExist", err)
	}
}
