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

// newShared is an agent of root that every user may command, with a directory of
// root's and one of nobody's: $DIR/roots and $DIR/theirs, which has e in it.
func newShared(t *testing.T, more string) *real {
	t.Helper()
	if os.Geteuid() != 0 {
		t.Skip("needs root, to make something for another user")
	}
	r := newReal(t, strings.Replace(base, "socket: $DIR/s", "socket: $DIR/s, mode: '0666'", 1)+more)
	roots, theirs := filepath.Join(r.dir, "roots"), filepath.Join(r.dir, "theirs")
	if err := errors.Join(os.Chmod(r.dir, 0o755), os.Mkdir(roots, 0o755), os.MkdirAll(filepath.Join(theirs, "e"), 0o755),
		os.WriteFile(filepath.Join(roots, "precious"), []byte("precious"), 0o644),
		os.Chown(theirs, nobody, nobody), os.Chown(filepath.Join(theirs, "e"), nobody, nobody)); err != nil {
		t.Fatal(err)
	}
	return r
}

// untouched fails the test unless the directory of root's is as newShared made it.
func (r *real) untouched() {
	r.t.Helper()
	entries, err := os.ReadDir(filepath.Join(r.dir, "roots"))
	if err != nil || len(entries) != 1 || entries[0].Name() != "precious" {
		r.t.Errorf("root's directory has %v, %v", entries, err)
	}
}

// TestSwappedDirectory: a user has a link made in a directory of his, and then
// makes its name lead to a directory of root's. The agent makes the link anew after
// an outage, after a restart, and removes it when it is detached: never in there.
func TestSwappedDirectory(t *testing.T) {
	if dir := os.Getenv("SERIALSPAN_TEST_OTHER_USER"); dir != "" {
		link := filepath.Join(dir, "theirs", "e", "zz2.sh")
		ctl := client.New(client.Config{Socket: filepath.Join(dir, "s")})
		if _, err := ctl.Attach(t.Context(), client.AttachmentSpec{Device: "stick", PTY: client.File{Link: link}}); err != nil {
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
	r := newShared(t, "")
	shared, err := os.ReadFile(r.file)
	if err != nil {
		t.Fatal(err)
	}
	r.write(string(shared) + "devices: {rules: [{match: {path: " + path + "}, name: stick, hold: 50ms}]}\n")
	r.start()
	wait.Until(t, "the device is there", func() bool { _, err := r.Resolve("stick"); return err == nil })
	runAsNobody(t, "SERIALSPAN_TEST_OTHER_USER="+r.dir)
	e := filepath.Join(r.dir, "theirs", "e")
	app, err := os.OpenFile(filepath.Join(e+"-before", "zz2.sh"), os.O_RDWR|syscall.O_NOCTTY, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer app.Close()
	wait.Until(t, "the application has the device", func() bool { return r.Attachments()[0].State == client.AttachmentConnected })
	r.write(string(shared)) // the device is not published any more
	tried := func() bool {
		_, err := os.Lstat(filepath.Join(r.dir, "roots", "zz2.sh"))
		return err == nil || r.problem("zz2.sh", "user 65534", "permission denied") != ""
	}
	wait.Until(t, "the link is made anew after an outage", tried)
	r.untouched()
	r.stop()
	r.start()
	wait.Until(t, "the link is made anew after a restart", tried)
	r.untouched()

	// The user has the directory back under its name: so is the link.
	if err := errors.Join(os.Remove(e), os.Rename(e+"-before", e)); err != nil {
		t.Fatal(err)
	}
	wait.Until(t, "the link is made where it was", func() bool { _, err := os.Stat(filepath.Join(e, "zz2.sh")); return err == nil })
	// The link of root's that has the same name and leads to the same terminal stays.
	node, err := os.Readlink(filepath.Join(e, "zz2.sh"))
	if err == nil {
		err = errors.Join(os.Symlink(node, filepath.Join(r.dir, "roots", "zz2.sh")), os.Rename(e, e+"-before"), os.Symlink(filepath.Join(r.dir, "roots"), e))
	}
	if err != nil {
		t.Fatal(err)
	}
	if _, err := r.ctl.Detach(t.Context(), "stick"); err != nil {
		t.Fatal(err)
	}
	if err := os.Remove(filepath.Join(r.dir, "roots", "zz2.sh")); err != nil {
		t.Errorf("the agent removed root's link: %v", err)
	}
	r.untouched()
}

// TestFileOfUser: what a user's file asks an agent of root for is what the user could
// do.
func TestFileOfUser(t *testing.T) {
	r := newShared(t, "attachments: [{device: a, pty: {link: $DIR/roots/a}}, {device: b, pty: {link: $DIR/theirs/b}}]\n")
	if err := os.Chown(r.file, nobody, nobody); err != nil {
		t.Fatal(err)
	}
	r.start()
	wait.Until(t, "it is said", r.showsProblem("$DIR/serialspan.yaml:4: attachments[0]", "user 65534 does not have permission"))
	wait.Until(t, "the other is made", func() bool { _, err := os.Stat(filepath.Join(r.dir, "theirs", "b")); return err == nil })
	r.untouched()
}

// TestSwappedWhileMade is the same race without a pause: the name of the directory
// leads elsewhere and back all the time, while links are made and removed there.
func TestSwappedWhileMade(t *testing.T) {
	if dir := os.Getenv("SERIALSPAN_TEST_OTHER_USER"); dir != "" {
		swapWhileMade(t, dir)
		return
	}
	r := newShared(t, "")
	r.start()
	runAsNobody(t, "SERIALSPAN_TEST_OTHER_USER="+r.dir)
	r.untouched()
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
	if err := <-stopped; err != nil {
		t.Error(err)
	}
	if t.Logf("%d links made", made); made == 0 {
		t.Error("no link was made")
	}
}
