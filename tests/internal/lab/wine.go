package lab

import (
	"bytes"
	"context"
	"encoding/hex"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"
	"unicode/utf16"

	"github.com/serialspan/serialspan/tests/wait"
)

const (
	wineProgram = "/usr/lib/wine/wine64"
	wineServer  = "/usr/lib/wine/wineserver64"
	// wineBootTime is the timeout for starting Wine.
	wineBootTime = 5 * time.Minute
)

// wineBoot is a script that starts Wine. It stops Wine on a signal or when process $2 exits, because a killed test
// cannot clean up.
const wineBoot = `trap exit HUP INT PIPE TERM; trap '"$0" --kill' EXIT
"$0" --foreground --persistent & until "$0" -k0; do sleep 0.1; done
"$1" wineboot && echo booted
while kill -0 "$2"; do sleep 0.5; done`

// Wine emulates a Windows host with Debian's Wine. Its only user is an elevated administrator, and ACLs are not
// enforced.
type Wine struct {
	// Program is the path of serialspan.exe.
	Program string

	tb   testing.TB
	host *Host
	dir  string
}

// StartWine starts a fresh Wine installation on the host. Its services can use the UARTs. All its processes stop
// when the test ends.
func StartWine(tb testing.TB, host *Host, uarts ...*UART) *Wine {
	tb.Helper()
	NeedTools(tb, wineProgram, wineServer, "ld")

	w := &Wine{tb: tb, host: host, dir: shortDir(tb)}
	w.Program = filepath.Join(w.dir, "serialspan.exe")
	w.must(os.Mkdir(w.prefix(), 0o700))
	w.adaptProgram()
	w.install()

	server := RunWithUARTs(tb, host, uarts, "env", append(w.environment(), "sh", "-c", wineBoot, wineServer, wineProgram, strconv.Itoa(os.Getpid()))...)
	tb.Cleanup(func() {
		if tb.Failed() {
			tb.Logf("log of the service:\n%s", tail(w.Log()))
		}
	})
	wait.Within(tb, "Wine to start", wineBootTime, wait.Every(200*time.Millisecond, func() error {
		if !strings.Contains(server.Output(), "booted") {
			return fmt.Errorf("it has said %q", server.Output())
		}
		return nil
	}))

	w.addRandomLibrary()
	w.removePorts()
	return w
}

// install initializes the Wine prefix and waits for Wine to exit, because services work only from the second
// start. It also raises the service start timeout, whose default of 10 s is too short on a busy host.
func (w *Wine) install() {
	w.tb.Helper()
	const script = `"$1" reg add 'HKLM\System\CurrentControlSet\Control' /f /v ServicesPipeTimeout /d 120000 && "$0" --wait`
	ctx, cancel := context.WithTimeout(w.tb.Context(), wineBootTime)
	defer cancel()
	cmd := w.host.Command(ctx, "env", append(w.environment(), "sh", "-c", script, wineServer, wineProgram)...)
	cmd.WaitDelay = wait.Limit
	if out, err := cmd.CombinedOutput(); err != nil {
		_ = exec.Command("env", append(w.environment(), wineServer, "--kill")...).Run() // affects only this prefix
		w.tb.Fatalf("install Wine: %v\n%s", err, out)
	}
}

func (w *Wine) must(err error) {
	w.tb.Helper()
	if err != nil {
		w.tb.Fatal(err)
	}
}

// adaptProgram builds the Windows binary, and patches one byte in a copy. Wine rejects SIO_UDP_NETRESET, which
// stops Go from opening UDP sockets, so the copy requests SIO_UDP_CONNRESET twice instead.
func (w *Wine) adaptProgram() {
	w.tb.Helper()
	program, err := os.ReadFile(Built(w.tb, "serialspan.exe", func(path string) *exec.Cmd {
		cmd := Go(w.tb, "build", "-o", path, "./cmd/serialspan")
		cmd.Env = append(cmd.Env, "GOOS=windows", "GOARCH=amd64")
		return cmd
	}))
	w.must(err)
	netReset, connReset := []byte("\xbb\x0f\x00\x00\x98"), []byte("\xbb\x0c\x00\x00\x98") // MOVL $0x9800000f, BX
	if n := bytes.Count(program, netReset); n != 1 {
		w.tb.Fatalf("the program names SIO_UDP_NETRESET %d times, want once; see what this Go does in net/fd_windows.go", n)
	}
	w.must(os.WriteFile(w.Program, bytes.Replace(program, netReset, connReset, 1), 0o755))
}

// addRandomLibrary adds bcryptprimitives.dll, which Go needs for random numbers and Wine 8 lacks.
func (w *Wine) addRandomLibrary() {
	w.tb.Helper()
	exports := filepath.Join(w.dir, "exports.def")
	w.must(os.WriteFile(exports, []byte("EXPORTS\nProcessPrng = advapi32.SystemFunction036\n"), 0o644))
	if out, err := exec.Command("ld", "-m", "i386pep", "--shared", "--entry", "0", "-o", w.Path("windows/system32/bcryptprimitives.dll"), exports).CombinedOutput(); err != nil {
		w.tb.Fatalf("ld: %v\n%s", err, out)
	}
}

func (w *Wine) prefix() string { return filepath.Join(w.dir, "prefix") }

func (w *Wine) environment() []string {
	return []string{
		"WINEPREFIX=" + w.prefix(), "HOME=" + w.dir, "TMPDIR=" + w.dir, "XDG_RUNTIME_DIR=" + w.dir, "LANG=C.UTF-8", "DISPLAY=",
		"WINEDEBUG=-all", "WINEDLLOVERRIDES=mscoree,mshtml,winemenubuilder.exe=", "SERIALSPAN_CONFIG=",
	}
}

// Path returns the local path of a file on drive C.
func (w *Wine) Path(name string) string { return filepath.Join(w.prefix(), "drive_c", name) }

// Log returns the log of the service.
func (w *Wine) Log() string {
	text, _ := os.ReadFile(w.Path("ProgramData/SerialSpan/serialspan.log"))
	return string(text)
}

// Command returns a command that runs a Windows program.
func (w *Wine) Command(ctx context.Context, program string, args ...string) *exec.Cmd {
	cmd := w.host.Command(ctx, "env", append(append(w.environment(), wineProgram, program), args...)...)
	cmd.Dir = w.dir
	return cmd
}

// Run runs a Windows program and returns its combined output.
func (w *Wine) Run(program string, args ...string) (string, error) {
	ctx, cancel := context.WithTimeout(context.Background(), wait.Limit)
	defer cancel()
	out, err := os.CreateTemp(w.dir, "output") // with a pipe, Run would wait for the helpers that Wine starts
	if err != nil {
		return "", err
	}
	defer out.Close()
	cmd := w.Command(ctx, program, args...)
	cmd.Stdout, cmd.Stderr = out, out
	err = cmd.Run()
	text, _ := os.ReadFile(out.Name())
	if err != nil {
		err = fmt.Errorf("%s %s: %w: %s", filepath.Base(program), strings.Join(args, " "), err, text)
	}
	return string(text), err
}

// AwaitEnd waits until a service has stopped, which Wine's "net stop" does not do.
func (w *Wine) AwaitEnd(service string) {
	w.tb.Helper()
	wait.For(w.tb, "the end of the service", wait.Every(200*time.Millisecond, func() error {
		if out, err := w.Run("sc", "query", service); !strings.Contains(out, "STOPPED") {
			return fmt.Errorf("sc says %q, %v", out, err)
		}
		return nil
	}))
}

// Stick is a USB stick with one port.
type Stick struct {
	ID      string // its instance ID, such as USB\VID_10C4&PID_EA60\0001
	Product string
	// PortID is the port's instance ID, if the driver creates the port as a child device of the stick.
	PortID string
}

// serialComm is the registry key in which drivers list their ports.
const serialComm = `HKEY_LOCAL_MACHINE\HARDWARE\DEVICEMAP\SERIALCOMM`

// Plug makes a tty appear as the stick's COM port, by creating the registry entries that Windows and the driver
// would.
func (w *Wine) Plug(stick Stick, port, tty string) {
	w.tb.Helper()
	const (
		devices       = `HKEY_LOCAL_MACHINE\System\CurrentControlSet\Enum\`
		usb, ports    = "{36FC9E60-C465-11CF-8056-444553540000}", "{4D36E978-E325-11CE-BFC1-08002BE10318}"
		product, from = `{540B947E-8B40-45BC-A8A2-6A0B894CBDA2}\0004`, `{4340A6C5-93FA-4706-972C-7B648008A5A7}\0008`
	)

	text := "Windows Registry Editor Version 5.00\n"
	set := func(key, name, value string) { text += fmt.Sprintf("[%s]\n%q=%q\n", key, name, value) }
	property := func(id, key, value string) {
		var octets []string
		for _, unit := range utf16.Encode([]rune(value + "\x00")) {
			octets = append(octets, hex.EncodeToString([]byte{byte(unit)}), hex.EncodeToString([]byte{byte(unit >> 8)}))
		}
		text += fmt.Sprintf("[%s%s\\Properties\\%s]\n@=hex(ffff0012):%s\n", devices, id, key, strings.Join(octets, ","))
	}

	property(stick.ID, product, stick.Product)
	id := stick.ID
	if stick.PortID != "" {
		id = stick.PortID
		set(devices+stick.ID, "ClassGUID", usb)
		property(id, from, stick.ID)
	}
	set(devices+id, "ClassGUID", ports)
	set(devices+id+`\Device Parameters`, "PortName", port)
	set(serialComm, port, port)

	w.must(os.Symlink(tty, w.portLink(port)))
	w.must(os.WriteFile(w.Path("stick.reg"), []byte(text), 0o644))
	_, err := w.Run("reg", "import", `C:\stick.reg`)
	w.must(err)
}

// Unplug unregisters a COM port. The caller must hang up its tty.
func (w *Wine) Unplug(port string) {
	w.tb.Helper()
	w.must(os.Remove(w.portLink(port)))
	_, err := w.Run("reg", "delete", serialComm, "/f", "/v", port)
	w.must(err)
}

// removePorts removes the test host's real serial ports, which Wine detects at startup.
func (w *Wine) removePorts() {
	w.tb.Helper()
	links, _ := filepath.Glob(w.portLink("com*")) // the pattern is valid
	for _, link := range links {
		w.must(os.Remove(link))
	}
	if len(links) > 0 {
		_, err := w.Run("reg", "delete", serialComm, "/f", "/va")
		w.must(err)
	}
}

func (w *Wine) portLink(port string) string {
	return filepath.Join(w.prefix(), "dosdevices", strings.ToLower(port))
}

// HangUp hangs up the tty, as if its stick had been unplugged.
func (t *TTY) HangUp() { _ = t.master.Close() }
