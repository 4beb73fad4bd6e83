package agent_test

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/bridge/publish"
	"github.com/serialspan/serialspan/tests/wait"
)

// newShared returns an agent that runs as root, with a control socket that any user can access. It creates
// $DIR/roots, owned by root, and $DIR/theirs/e, owned by nobody.
func newShared(t *testing.T, more string) *loopbackFixture {
	t.Helper()
	if os.Geteuid() != 0 {
		t.Skip("needs root, to make something for another user")
	}
	f := newLoopbackFixture(t, strings.Replace(base, "socket: $DIR/s", "socket: $DIR/s, mode: '0666'", 1)+more)
	roots, theirs := filepath.Join(f.dir, "roots"), filepath.Join(f.dir, "theirs")
	if err := errors.Join(os.Chmod(f.dir, 0o755), os.Mkdir(roots, 0o755), os.MkdirAll(filepath.Join(theirs, "e"), 0o755),
		os.WriteFile(filepath.Join(roots, "precious"), []byte("precious"), 0o644),
		os.Chown(theirs, nobody, nobody), os.Chown(filepath.Join(theirs, "e"), nobody, nobody)); err != nil {
		t.Fatal(err)
	}
	return f
}

// untouched checks that $DIR/roots still contains only the file that newShared created.
func (f *loopbackFixture) untouched() {
	f.t.Helper()
	entries, err := os.ReadDir(filepath.Join(f.dir, "roots"))
	if err != nil || len(entries) != 1 || entries[0].Name() != "precious" {
		f.t.Errorf("root's directory contains %v, %v; want only precious", entries, err)
	}
}

// A user attaches a PTY in their own directory, and then replaces that directory with a symlink to one owned by
// root. The agent must not modify root's directory when it recreates the link after an outage or restart, or
// removes it on detach.
func TestSwappedDirectory(t *testing.T) {
	if dir := os.Getenv("SERIALSPAN_TEST_OTHER_USER"); dir != "" {
		link := filepath.Join(dir, "theirs", "e", "zz2.sh")
		ctl := client.New(client.Config{Socket: filepath.Join(dir, "s")})
		spec := client.AttachmentSpec{Device: "stick", PTY: client.File{Link: link}, Hangup: client.HangupOutage} // a hang-up recreates the link
		if _, err := ctl.Attach(t.Context(), spec); err != nil {
			t.Fatal(err)
		}
		e := filepath.Dir(link)
		if err := errors.Join(os.Rename(e, e+"-before"), os.Symlink(filepath.Join(dir, "roots"), e)); err != nil {
			t.Fatal(err)
		}
		return
	}

	stick, path, err := publish.OpenSimulatedPTY()
	if err != nil {
		t.Fatal(err)
	}
	defer stick.Close()
	f := newShared(t, "")
	shared, err := os.ReadFile(f.file)
	if err != nil {
		t.Fatal(err)
	}
	f.write(string(shared) + "devices: {rules: [{match: {path: " + path + "}, name: stick, hold: 50ms}]}\n")
	f.start()
	wait.Until(t, "the device is there", func() bool { _, err := f.Resolve("stick"); return err == nil })

	runAsNobody(t, "SERIALSPAN_TEST_OTHER_USER="+f.dir)
	e := filepath.Join(f.dir, "theirs", "e")
	app, err := os.OpenFile(filepath.Join(e+"-before", "zz2.sh"), os.O_RDWR|syscall.O_NOCTTY, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer app.Close()
	wait.Until(t, "the application has the device", func() bool { return f.Attachments()[0].State == client.AttachmentConnected })

	f.write(string(shared)) // remove the rule, which unpublishes the device
	tried := func() bool {
		_, err := os.Lstat(filepath.Join(f.dir, "roots", "zz2.sh"))
		return err == nil || f.problem("zz2.sh", "user 65534", "permission denied") != ""
	}
	wait.Until(t, "the link is made anew after an outage", tried)
	f.untouched()

	f.stop()
	f.start()
	wait.Until(t, "the link is made anew after a restart", tried)
	f.untouched()

	// Once the user restores the directory, the link is recreated in it.
	if err := errors.Join(os.Remove(e), os.Rename(e+"-before", e)); err != nil {
		t.Fatal(err)
	}
	wait.Until(t, "the link is made where it was", func() bool { _, err := os.Stat(filepath.Join(e, "zz2.sh")); return err == nil })

	// Detach must not remove a link in root's directory, even one with the same name and target.
	node, err := os.Readlink(filepath.Join(e, "zz2.sh"))
	if err == nil {
		err = errors.Join(os.Symlink(node, filepath.Join(f.dir, "roots", "zz2.sh")), os.Rename(e, e+"-before"), os.Symlink(filepath.Join(f.dir, "roots"), e))
	}
	if err != nil {
		t.Fatal(err)
	}

	if _, err := f.ctl.Detach(t.Context(), "stick"); err != nil {
		t.Fatal(err)
	}
	if err := os.Remove(filepath.Join(f.dir, "roots", "zz2.sh")); err != nil {
		t.Errorf("the agent removed root's link: %v", err)
	}
	f.untouched()
}

// If the configuration file belongs to an unprivileged user, a root agent creates links only where that user
// could.
func TestFileOfUser(t *testing.T) {
	f := newShared(t, "attachments: [{device: a, pty: {link: $DIR/roots/a}}, {device: b, pty: {link: $DIR/theirs/b}}]\n")
	if err := os.Chown(f.file, nobody, nobody); err != nil {
		t.Fatal(err)
	}
	f.start()
	wait.Until(t, "it is said", f.showsProblem("$DIR/serialspan.yaml:4: attachments[0]", "user 65534 does not have permission"))
	wait.Until(t, "the other is made", func() bool { _, err := os.Stat(filepath.Join(f.dir, "theirs", "b")); return err == nil })
	f.untouched()
}

// TestSwappedWhileMade is the concurrent version of TestSwappedDirectory. The directory is continuously swapped
// with the symlink while links are created and removed in it.
func TestSwappedWhileMade(t *testing.T) {
	if dir := os.Getenv("SERIALSPAN_TEST_OTHER_USER"); dir != "" {
		swapWhileMade(t, dir)
		return
	}
	f := newShared(t, "")
	f.start()
	runAsNobody(t, "SERIALSPAN_TEST_OTHER_USER="+f.dir)
	f.untouched()
}

func swapWhileMade(t *testing.T, dir string) {
	e := filepath.Join(dir, "theirs", "e")
	if err := os.Symlink(filepath.Join(dir, "roots"), e+"2"); err != nil {
		t.Fatal(err)
	}

	stop, stopped := make(chan struct{}), make(chan error)
	go func() {
		for {
			select {
			case <-stop:
				stopped <- nil
				return
			default:
			}
			if err := unix.Renameat2(unix.AT_FDCWD, e, unix.AT_FDCWD, e+"2", unix.RENAME_EXCHANGE); err != nil {
				stopped <- err
				return
			}
		}
	}()

	ctl := client.New(client.Config{Socket: filepath.Join(dir, "s")})
	made := 0
	for began := time.Now(); time.Since(began) < 2*time.Second; {
		for _, name := range []string{"zz2.sh", "precious"} {
			a, err := ctl.Attach(t.Context(), client.AttachmentSpec{Device: "x", PTY: client.File{Link: filepath.Join(e, name)}, Ephemeral: true})
			if err != nil {
				continue
			}
			made++
			if _, err := ctl.Detach(t.Context(), a.ID); err != nil {
				t.Error(err)
			}
		}
	}

	close(stop)
	if err := wait.Receive(t, "the goroutine to end", stopped); err != nil {
		t.Error(err)
	}
	if t.Logf("%d links made", made); made == 0 {
		t.Error("no link was made")
	}
}
