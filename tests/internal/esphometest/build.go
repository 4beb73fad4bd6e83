// Package esphometest builds ESPHome's firmware as a Linux program, and runs it on a host of the lab.
//
// The firmware has the configuration that docs/gateways.md shows, and three more ports. Its framing, refusals and
// buffers are the real ones. It has no USB and no mDNS, applies no baud rate, and logs the changes of its pins.
package esphometest

import (
	"crypto/sha256"
	"embed"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"testing"

	"github.com/serialspan/serialspan/tests/internal/cache"
	"github.com/serialspan/serialspan/tests/internal/lab"
	"github.com/serialspan/serialspan/tests/internal/manual"
	"github.com/serialspan/serialspan/tests/internal/python"
)

// Key is the firmware's encryption key.
const Key = "T25seSB0aGUgdGVzdHMnIGZpcm13YXJlIGhhcyBpdC4="

// Page is the page of the manual whose example the firmware has.
const Page = "docs/gateways.md"

var (
	//go:embed testdata
	testdata embed.FS
	//go:embed testdata/requirements.txt
	requirements string
)

var uartPins = regexp.MustCompile(`tx_pin: \w+, rx_pin: \w+`)

// Python returns an interpreter that has ESPHome, aioesphomeapi and pyserial.
func Python(tb testing.TB) string {
	tb.Helper()
	lab.NeedRoot(tb) // spares the installation if the test cannot run
	return python.Environment{Name: "esphome", Conda: []string{"python=3.15.1", "libsodium=1.0.22"}, Locked: requirements}.Installed(tb)
}

// Firmware returns the path of the program. It is cached until one of its sources changes.
func Firmware(tb testing.TB) string {
	tb.Helper()
	interpreter := Python(tb)
	example := uartPins.ReplaceAllString(manual.FirstBlock(tb, Page, "yaml esphome").Text, "port: /run/uart1")

	sum := sha256.New()
	fmt.Fprint(sum, interpreter, example, Key)
	for _, name := range []string{"build.py", "firmware.yaml", "noise/protocol.h"} {
		text, _ := testdata.ReadFile("testdata/" + name) // the build fails without it
		sum.Write(text)
	}

	dir, err := cache.Dir(fmt.Sprintf("esphome-firmware-%.6x", sum.Sum(nil)), func(dir string) error {
		work := tb.TempDir()
		if err := runESPHome(interpreter, work, example, "compile", "firmware.yaml"); err != nil {
			return err
		}
		program, err := os.ReadFile(filepath.Join(work, ".esphome/build/garage-esp/.pioenvs/garage-esp/program"))
		return errors.Join(err, os.WriteFile(filepath.Join(dir, "firmware"), program, 0o755))
	})
	if err != nil {
		tb.Fatalf("build ESPHome's firmware: %v", err)
	}
	return filepath.Join(dir, "firmware")
}

// CheckForChip returns an error unless ESPHome accepts the manual's example, unchanged, for an ESP32.
func CheckForChip(tb testing.TB) error {
	tb.Helper()
	const board = "esphome: {name: garage-esp}\nesp32: {variant: esp32}\nwifi: {ssid: home}\n"
	return runESPHome(Python(tb), tb.TempDir(), board+manual.FirstBlock(tb, Page, "yaml esphome").Text, "config", "manual.yaml")
}

// runESPHome runs ESPHome in dir, which gets the files of testdata, and the example as manual.yaml.
func runESPHome(interpreter, dir, example string, args ...string) error {
	sources, err := fs.Sub(testdata, "testdata")
	if err != nil {
		return err
	}
	if err := errors.Join(
		os.CopyFS(dir, sources),
		os.WriteFile(filepath.Join(dir, "manual.yaml"), []byte(example), 0o600),
		os.WriteFile(filepath.Join(dir, "secrets.yaml"), []byte("api_key: "+Key+"\n"), 0o600),
	); err != nil {
		return err
	}

	cmd := exec.Command(interpreter, append([]string{filepath.Join(dir, "build.py")}, args...)...)
	cmd.Dir, cmd.Env = dir, append(os.Environ(), "HOME="+dir)
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("esphome %s: %w\n%s", args[0], err, out)
	}
	return nil
}
