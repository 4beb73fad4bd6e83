package programs

import (
	"bytes"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/serialspan/serialspan/tests/internal/lab"
	"github.com/serialspan/serialspan/tests/internal/vm"
	"github.com/serialspan/serialspan/tests/need"
	"github.com/serialspan/serialspan/tests/wait"
)

// besideCable runs a test with the path of a device itself, and with that of an attached PTY. flags are for publish.
func besideCable(t *testing.T, flags []string, test func(t *testing.T, path string, device *lab.TTY)) {
	t.Run("cable", func(t *testing.T) {
		t.Parallel()
		device := lab.NewTTY(t)
		test(t, device.Path, device)
	})

	t.Run("pty", func(t *testing.T) {
		t.Parallel()
		network, secret, device := lab.NewNetwork(t, "edge", "server"), lab.NewSecret(t), lab.NewTTY(t)
		edge := lab.StartAgent(t, network.Host("edge"), "edge", secret, nil)
		edge.MustRun(append([]string{"publish", device.Path, "--name", "device"}, flags...)...)
		join := lab.Settings{"join": []string{edge.Host().Addr.String()}}
		server := lab.StartAgent(t, network.Host("server"), "server", secret, lab.Settings{"cluster": join})
		server.WaitDevice("device")

		link := filepath.Join(server.Dir, "device")
		server.MustRun("attach", "device", "--pty", link)
		test(t, link, device)
	})
}

// TestCtrlCUnderAgetty types a command at bash's prompt, and cancels it.
func TestCtrlCUnderAgetty(t *testing.T) {
	lab.NeedRoot(t)
	need.Programs(t, "agetty", "bash", "unshare", "mount")
	t.Parallel()

	besideCable(t, []string{"--line", "9600n81"}, func(t *testing.T, path string, terminal *lab.TTY) {
		dir := t.TempDir()
		shell := filepath.Join(dir, "shell")
		if err := os.WriteFile(shell, []byte("#!/bin/sh\nHISTFILE= PS1='ready> ' exec bash --norc\n"), 0o755); err != nil {
			t.Fatal(err)
		}

		// agetty writes login records, so it gets empty directories for them.
		const script = `mount -t tmpfs none /run && mount -t tmpfs none /var/log && exec agetty -L -n -l "$0" "..$1" 9600 vt100`
		getty := exec.Command("unshare", "--mount", "sh", "-c", script, shell, path)
		getty.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
		if err := getty.Start(); err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() {
			_ = getty.Process.Kill()
			_ = getty.Wait()
		})

		press := func(keys, wantShown string) {
			t.Helper()
			_, _ = io.WriteString(terminal, keys)
			awaitText(t, terminal, wantShown)
		}
		press("", "ready> ")
		press("echo $((6*7)) cancelled", "cancelled")
		// If the signal arrives while bash still echoes, it shows no prompt until the next key, also on a cable.
		wait.Until(t, "bash to wait for a key", func() bool {
			stat, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", getty.Process.Pid))
			return err == nil && bytes.Contains(stat, []byte("(bash) S "))
		})
		press("\x03", "ready> ")
		press("echo x$((6*8))x\r", "\rx48x")
	})
}

// awaitText reads from a terminal until it has shown text. It fails at an error or the timeout.
func awaitText(t *testing.T, terminal *lab.TTY, text string) {
	t.Helper()
	_ = terminal.SetDeadline(time.Now().Add(wait.Limit))

	var screen []byte
	for !bytes.Contains(screen, []byte(text)) {
		more := make([]byte, 1024)
		n, err := terminal.Read(more)
		if err != nil {
			t.Fatalf("the terminal shows %q (%v), want %q", screen, err, text)
		}
		screen = append(screen, more[:n]...)
	}
}

// TestPrintJobsSurviveAPause prints two jobs with CUPS's serial backend. The printer pauses during the first one.
func TestPrintJobsSurviveAPause(t *testing.T) {
	lab.NeedRoot(t)
	t.Parallel()
	backend := filepath.Join(vm.Packages(t, "cups-filters"), "usr/lib/cups/backend/serial")
	const size, xon, xoff = 40_000, "\x11", "\x13"

	besideCable(t, []string{"--line", "9600n81/xonxoff"}, func(t *testing.T, path string, printer *lab.TTY) {
		spooled := make(chan error, 1)
		dir := t.TempDir()
		go func() { spooled <- spool(backend, dir, path, strings.Repeat("A", size), strings.Repeat("B", size)) }()

		_ = printer.SetDeadline(time.Now().Add(wait.Limit))
		paper := make([]byte, 2*size)
		n, _ := io.ReadFull(printer, paper[:1000])
		_, _ = io.WriteString(printer, xoff)
		time.Sleep(3 * time.Second)
		_, _ = io.WriteString(printer, xon)
		more, err := io.ReadFull(printer, paper[n:])

		if first := bytes.Count(paper, []byte("A")); err != nil || first != size {
			t.Errorf("the printer got %d bytes, %d of them from the first job (%v), want %d of each job", n+more, first, err, size)
		}
		if err := <-spooled; err != nil {
			t.Error(err)
		}
	})
}

// spool runs the backend for each job in turn, as CUPS does.
func spool(backend, dir, path string, jobs ...string) error {
	file := filepath.Join(dir, "job")
	for _, job := range jobs {
		if err := os.WriteFile(file, []byte(job), 0o600); err != nil {
			return err
		}

		// The backend expects its back channel and side channel as descriptors 3 and 4.
		run := exec.Command("sh", "-c", `exec "$0" 1 user title 1 "" "$1" 3>/dev/null 4</dev/null`, backend, file)
		run.Env = append(os.Environ(), "DEVICE_URI=serial:"+path+"?baud=9600+flow=soft")
		if out, err := run.CombinedOutput(); err != nil {
			return fmt.Errorf("the backend has failed: %w: %s", err, out)
		}
	}
	return nil
}
