package attach_test

import (
	"errors"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"github.com/serialspan/serialspan/bridge/attach"
	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/bridge/internal/bridgetest"
	"github.com/serialspan/serialspan/bridge/internal/kernel/pty"
	"github.com/serialspan/serialspan/bridge/profile"
	"github.com/serialspan/serialspan/tests/wait"
)

// Like a TCP port, a UNIX socket passes raw bytes for one client at a time. HTTP requests are not filtered,
// because a web page cannot reach a UNIX socket.
func TestUnix(t *testing.T) {
	b := newFixture(t, 0)
	path := filepath.Join(t.TempDir(), "zwave.sock")
	spec := client.AttachmentSpec{Device: "lab", Unix: client.File{Link: path, Mode: 0o620}, Busy: profile.BusyRefuse}
	s, err := b.attacher.Attach(spec, attach.Requester{})
	if err != nil || s.Where != path || s.Kind != "unix" {
		t.Fatalf("Attach = %+v, %v, want a UNIX socket at %s", s, err, path)
	}
	if info, err := os.Lstat(path); err != nil || info.Mode() != fs.ModeSocket|0o620 {
		t.Errorf("mode = %v (error %v), want a socket with permissions 0620", info.Mode(), err)
	}

	dial := func() net.Conn {
		conn, err := net.Dial("unix", path)
		if err == nil {
			err = conn.SetDeadline(time.Now().Add(wait.Limit))
		}
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = conn.Close() })
		return conn
	}

	first := dial()
	b.sendToDevice(first, "GET /unlock HTTP/1.1\r\n")
	if _, err := b.stick.Write([]byte("answer")); err != nil {
		t.Fatal(err)
	}
	if have, err := bridgetest.ReadExactly(first, 6); err != nil || string(have) != "answer" {
		t.Errorf("the client got %q, %v, want the device's response", have, err)
	}

	b.isClosed("a second client", dial())
	_ = first.Close()
	b.sendToDevice(dial(), "next")

	if err := b.attacher.Detach(path); err != nil {
		t.Error(err)
	}
	if left, err := os.ReadDir(filepath.Dir(path)); err != nil || len(left) > 0 {
		t.Errorf("the directory contains %v after Detach (error %v), want it empty", left, err)
	}
}

// Attach replaces an existing file only if it is a stale socket.
func TestUnixReplacesOnlyStaleSocket(t *testing.T) {
	b := newFixture(t, 0)
	for _, test := range []struct {
		name string
		make func(path string) error
		want error
	}{
		{"of a dead agent", func(path string) error {
			l, err := net.ListenUnix("unix", &net.UnixAddr{Name: path})
			if err == nil {
				l.SetUnlinkOnClose(false)
				err = l.Close()
			}
			return err
		}, nil},
		{"of a living program", func(path string) error {
			l, err := net.Listen("unix", path)
			if err == nil {
				t.Cleanup(func() { _ = l.Close() })
			}
			return err
		}, pty.ErrLinkTaken},
		{"for datagrams", func(path string) error {
			l, err := net.ListenPacket("unixgram", path)
			if err == nil {
				t.Cleanup(func() { _ = l.Close() })
			}
			return err
		}, pty.ErrLinkTaken},
		{"a file", func(path string) error { return os.WriteFile(path, nil, 0o600) }, pty.ErrLinkTaken},
		{"a dead link", func(path string) error { return os.Symlink("nothing", path) }, pty.ErrLinkTaken},
	} {
		t.Run(test.name, func(t *testing.T) {
			path := filepath.Join(t.TempDir(), "s")
			if err := test.make(path); err != nil {
				t.Fatal(err)
			}
			before, err := os.Lstat(path)
			if err != nil {
				t.Fatal(err)
			}

			if _, err := b.attacher.Attach(client.AttachmentSpec{Device: "lab", Unix: client.File{Link: path}}, attach.Requester{}); !errors.Is(err, test.want) {
				t.Errorf("Attach = %v, want %v", err, test.want)
			}
			after, err := os.Lstat(path)
			if err != nil || os.SameFile(before, after) != (test.want != nil) {
				t.Errorf("file after Attach = %v, %v, want it replaced: %v", after, err, test.want == nil)
			}

			if test.want == nil {
				if err := b.attacher.Detach(path); err != nil {
					t.Error(err)
				}
			}
		})
	}
}

// An agent running as root creates a socket only where the requesting user could, even if the path goes through
// that user's symlink.
func TestUnixRights(t *testing.T) {
	if os.Geteuid() != 0 {
		t.Skip("needs root to create sockets for another user")
	}

	const user, group = 12345, 12346
	b := newFixture(t, 0)
	roots, theirs := t.TempDir(), t.TempDir()
	if err := errors.Join(os.Chmod(filepath.Dir(theirs), 0o755), os.Chown(theirs, user, user), os.Symlink(roots, filepath.Join(theirs, "out"))); err != nil {
		t.Fatal(err)
	}

	by := attach.Requester{User: user, Groups: []int{user, group}}
	for _, test := range []struct {
		name, path string
		file       client.File
		want       error
	}{
		{"root's directory", filepath.Join(roots, "s"), client.File{}, fs.ErrPermission},
		{"a link to it", filepath.Join(theirs, "out", "s"), client.File{}, fs.ErrPermission},
		{"another's group", filepath.Join(theirs, "s"), client.File{Group: "12347"}, fs.ErrPermission},
		{"their own", filepath.Join(theirs, "s"), client.File{Owner: "12345", Group: "12346"}, nil},
	} {
		test.file.Link = test.path
		_, err := b.attacher.Attach(client.AttachmentSpec{Device: "lab", Unix: test.file}, by)
		if !errors.Is(err, test.want) {
			t.Errorf("%s: Attach = %v, want %v", test.name, err, test.want)
		}
	}

	info, err := os.Lstat(filepath.Join(theirs, "s"))
	if err != nil {
		t.Fatal(err)
	}
	if owner := info.Sys().(*syscall.Stat_t); owner.Uid != user || owner.Gid != group || info.Mode().Perm() != 0o660 {
		t.Errorf("the socket has owner %d:%d and mode %v, want %d:%d and 0660", owner.Uid, owner.Gid, info.Mode(), user, group)
	}
	for dir, want := range map[string]int{roots: 0, theirs: 2} {
		if left, err := os.ReadDir(dir); err != nil || len(left) != want {
			t.Errorf("%s contains %v (error %v), want %d entries", dir, left, err, want)
		}
	}
}
