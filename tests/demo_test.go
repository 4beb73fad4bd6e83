package tests

import (
	"context"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/tests/internal/lab"
	"github.com/serialspan/serialspan/tests/wait"
)

// demoTime is the time limit for `serialspan demo --once`.
const demoTime = 10 * time.Second

// TestDemoOnce checks that the demo works for an unprivileged user.
func TestDemoOnce(t *testing.T) { demoOnce(t) }

// TestDemoOnceInTime checks that the demo finishes within demoTime.
func TestDemoOnceInTime(t *testing.T) {
	if took := demoOnce(t); took > demoTime {
		t.Errorf("took %v, want at most %v", took, demoTime)
	}
}

// demoOnce runs the demo, checks its output and its cleanup, and returns how long it ran.
func demoOnce(t *testing.T) time.Duration {
	program := lab.Program(t)
	ctx, cancel := context.WithTimeout(t.Context(), wait.Limit)
	defer cancel()
	cmd := exec.CommandContext(ctx, program, "demo", "--once")
	temp := t.TempDir()
	if os.Geteuid() == 0 {
		// Run as the user "nobody", from a copy of the binary in a directory that this user owns.
		const nobody = 65534
		temp = nobodysDir(t, nobody)
		cmd.Path = filepath.Join(temp, "serialspan")
		if err := exec.Command("cp", program, cmd.Path).Run(); err != nil {
			t.Fatal(err)
		}
		cmd.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: nobody, Gid: nobody}}
	}
	cmd.Dir = temp
	cmd.Env = []string{"PATH=/usr/bin:/bin", "TMPDIR=" + temp, "HOME=" + temp}

	start := time.Now()
	out, err := cmd.CombinedOutput()
	took := time.Since(start)
	if err != nil {
		t.Fatalf("serialspan demo --once: %v\n%s", err, out)
	}

	for _, pattern := range []string{
		`(?m)^round trip through the PTY: .*\d+\.\d+ ms`,
		`(?m)^round trip through the TCP( port)?: .*\d+\.\d+ ms`,
		`\bedge\b`, `\bcloud\b`, `\bconsumer\b`,
	} {
		if !regexp.MustCompile(pattern).Match(out) {
			t.Errorf("output does not match %s:\n%s", pattern, out)
		}
	}

	left, err := filepath.Glob(filepath.Join(temp, "serialspan-demo-*"))
	if err != nil || len(left) > 0 {
		t.Errorf("files left by the demo = %v, %v; want none", left, err)
	}
	t.Logf("%v\n%s", took.Round(time.Millisecond), out)
	return took
}

// TestDemoOutage checks that both of the demo's network faults take effect, and that no reading is lost.
func TestDemoOutage(t *testing.T) {
	t.Parallel()
	out, err := exec.CommandContext(t.Context(), lab.Program(t), "demo", "--outage", "--once").CombinedOutput()
	steps := regexp.MustCompile(`path (.+?) +longest pause (\S+) s +[1-9]\d* readings received, 0 lost, 0 duplicated`).FindAllStringSubmatch(string(out), -1)
	if err != nil {
		t.Fatalf("serialspan demo --outage --once: %v\n%s", err, out)
	}
	if len(steps) != 3 {
		t.Fatalf("the demo printed %d steps without loss, want 3:\n%s", len(steps), out)
	}
	if steps[1][1] != "via cloud" {
		t.Fatalf("path in step 2 = %q, want via cloud:\n%s", steps[1][1], out)
	}
	if steps[2][1] != "direct" {
		t.Fatalf("path in step 3 = %q, want direct:\n%s", steps[2][1], out)
	}

	// A busy machine may deliver the last reading before the cut late, which shortens the pause.
	if pause, _ := time.ParseDuration(steps[2][2] + "s"); pause < 2*time.Second {
		t.Errorf("the 3 s cut paused the readings for only %v\n%s", pause, out)
	}
}

// nobodysDir makes a folder below /tmp that belongs to uid.
func nobodysDir(t *testing.T, uid int) string {
	t.Helper()
	dir, err := os.MkdirTemp("", "ssp-demo")
	if err == nil {
		err = os.Chown(dir, uid, uid)
	}
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = os.RemoveAll(dir) })
	return dir
}

// TestDemo uses the PTY whose path the demo prints, as a user would, and then stops the demo with Ctrl-C.
func TestDemo(t *testing.T) {
	dir := t.TempDir()
	output := &lab.Buffer{}
	cmd := exec.CommandContext(t.Context(), lab.Program(t), "demo")
	cmd.Env = append(os.Environ(), "TMPDIR="+dir)
	cmd.Stdout, cmd.Stderr = output, output
	cmd.WaitDelay = 5 * time.Second
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}

	links := regexp.MustCompile(`(?m)^\s*PTY\s+(\S+)$`)
	var link string
	wait.For(t, "the PTY of the demo", func() error {
		found := links.FindStringSubmatch(output.String())
		if found == nil {
			return errors.New("output is:\n" + output.String())
		}
		link = found[1]
		return nil
	})

	app := lab.OpenTTY(t, link)
	_ = app.SetDeadline(time.Now().Add(wait.Limit))
	if _, err := app.WriteString("PING 7\n"); err != nil {
		t.Fatal(err)
	}
	var got strings.Builder
	for buffer := make([]byte, 256); !strings.Contains(got.String(), "PONG 7\r\n"); {
		n, err := app.Read(buffer)
		if err != nil {
			t.Fatalf("read %s: %v; have %q\n%s", link, err, got.String(), output)
		}
		got.Write(buffer[:n])
	}
	_ = app.Close()

	socket := filepath.Join(filepath.Dir(link), "agent.sock")
	wait.For(t, "the meter's history", func() error {
		out, _ := exec.Command(lab.Program(t), "history", "demo-meter", "--socket", socket).CombinedOutput()
		if !strings.Contains(string(out), "reading ") {
			return errors.New(string(out))
		}
		return nil
	})

	for _, host := range []string{"edge", "cloud", "consumer"} {
		agent := client.New(client.Config{Socket: filepath.Join(filepath.Dir(link), "..", host, "agent.sock")})
		if status, err := agent.Status(t.Context()); err != nil || len(status.Problems)+len(status.Notes) > 0 {
			t.Errorf("%s has the problems %q and the notes %+v, %v; want none", host, status.Problems, status.Notes, err)
		}
	}

	if err := cmd.Process.Signal(unix.SIGINT); err != nil {
		t.Fatal(err)
	}
	if err := cmd.Wait(); err != nil {
		t.Errorf("demo after Ctrl-C: %v\n%s", err, output)
	}
	if left, _ := os.ReadDir(dir); len(left) > 0 {
		t.Errorf("the demo left files behind: %v", left)
	}
}
