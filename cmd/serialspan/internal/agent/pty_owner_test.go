package agent_test

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/tests/wait"
)

// nobody is the UID of the standard unprivileged Linux user.
const nobody = 65534

// runAsNobody reruns the current test in a subprocess as the user nobody, with additional environment variables.
// It uses /proc/self/exe, because only root can access the test binary's directory.
func runAsNobody(t *testing.T, environment ...string) {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), "/proc/self/exe", "-test.run=^"+t.Name()+"$", "-test.v")
	cmd.Dir, cmd.Env = "/", append(os.Environ(), environment...)
	cmd.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: nobody, Gid: nobody}}
	if out, err := cmd.CombinedOutput(); err != nil || !strings.Contains(string(out), "--- PASS: "+t.Name()) {
		t.Errorf("as another user: %v\n%s", err, out)
	}
}

// When the agent runs as root, a PTY belongs to the user who requested it, or to the owner set in the
// configuration. Only that user can open it.
func TestOwnerOfPTY(t *testing.T) {
	if dir := os.Getenv("SERIALSPAN_TEST_OTHER_USER"); dir != "" {
		otherUser(t, dir)
		return
	}
	if os.Geteuid() != 0 {
		t.Skip("needs root, to make something for another user")
	}

	f := newLoopbackFixture(t, strings.Replace(base, "socket: $DIR/s", "socket: $DIR/s, mode: '0666'", 1)+
		"attachments: [{device: x, pty: {link: $DIR/named, owner: nobody}}, {device: x, pty: {link: $DIR/plain}}]\n")
	theirs := filepath.Join(f.dir, "theirs")
	if err := os.Chmod(f.dir, 0o755); err != nil {
		t.Fatal(err)
	}
	if err := os.Mkdir(theirs, 0o700); err != nil {
		t.Fatal(err)
	}
	if err := os.Chown(theirs, nobody, nobody); err != nil {
		t.Fatal(err)
	}

	f.start()
	run := func() {
		t.Helper()
		runAsNobody(t, "SERIALSPAN_TEST_OTHER_USER="+f.dir)
	}
	run()

	owner := func(link string) int {
		t.Helper()
		wait.Until(t, link+" is made", func() bool {
			_, err := os.Stat(filepath.Join(f.dir, link))
			return err == nil
		})
		info, err := os.Stat(filepath.Join(f.dir, link))
		if err != nil {
			t.Fatal(err)
		}
		if info.Mode().Perm() != 0o600 {
			t.Errorf("%s has mode %v, want 0600", link, info.Mode())
		}
		return int(info.Sys().(*syscall.Stat_t).Uid)
	}
	if have := owner("theirs/tty"); have != nobody {
		t.Errorf("the PTY created by command belongs to user %d, want %d", have, nobody)
	}
	if have := owner("named"); have != nobody {
		t.Errorf("the PTY with a configured owner belongs to user %d, want %d", have, nobody)
	}
	if have := owner("plain"); have != 0 {
		t.Errorf("the PTY without a configured owner belongs to user %d, want root", have)
	}

	f.stop()
	f.start()
	run() // the attachment and its owner survive the restart

	f.write(strings.ReplaceAll(base, "socket: $DIR/s", "socket: $DIR/s, mode: '0666'") + "attachments: [{device: x, pty: {link: $DIR/named}}]\n")
	wait.Until(t, "the owner of the file is another", func() bool {
		info, err := os.Stat(filepath.Join(f.dir, "named"))
		return err == nil && info.Sys().(*syscall.Stat_t).Uid == 0
	})
}

// otherUser is the part of TestOwnerOfPTY that runs as the unprivileged user.
func otherUser(t *testing.T, dir string) {
	link := filepath.Join(dir, "theirs", "tty")
	ctl := client.New(client.Config{Socket: filepath.Join(dir, "s")})
	if _, err := ctl.Attach(t.Context(), client.AttachmentSpec{Device: "x", PTY: client.File{Link: link}}); err != nil {
		t.Fatal(err)
	}
	tty, err := os.OpenFile(link, os.O_RDWR|syscall.O_NOCTTY|syscall.O_NONBLOCK, 0)
	if err != nil {
		t.Fatal(err)
	}
	_ = tty.Close()
}
