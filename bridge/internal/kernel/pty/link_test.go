package pty_test

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/serialspan/serialspan/bridge/internal/kernel/pty"
	"github.com/serialspan/serialspan/tests/wait"
)

func TestLink(t *testing.T) {
	for _, tt := range []struct {
		name    string
		prepare func(path string) error
		refused bool
	}{
		{"nothing there", func(string) error { return nil }, false},
		{"dangling link of an earlier run", func(path string) error { return os.Symlink("/dev/pts/999999", path) }, false},
		{"link of an earlier run to a number in use again", func(path string) error { return os.Symlink("/dev/pts/0", path) }, false},
		{"file", func(path string) error { return os.WriteFile(path, []byte("precious"), 0o600) }, true},
		{"directory", func(path string) error { return os.Mkdir(path, 0o700) }, true},
		{"foreign link", func(path string) error { return os.Symlink("/dev/null", path) }, true},
		{"foreign dangling link", func(path string) error { return os.Symlink("/dev/ttyUSB99", path) }, true},
		{"link to ptmx", func(path string) error { return os.Symlink("/dev/pts/ptmx", path) }, true},
		{"link beyond /dev/pts", func(path string) error { return os.Symlink("/dev/pts/../null", path) }, true},
	} {
		t.Run(tt.name, func(t *testing.T) {
			dir := t.TempDir()
			link := filepath.Join(dir, "ttyZWave")
			if err := tt.prepare(link); err != nil {
				t.Fatal(err)
			}
			before, err := os.Lstat(link)
			if err != nil && !errors.Is(err, os.ErrNotExist) {
				t.Fatal(err)
			}

			p, err := pty.Open(pty.Config{Link: pty.Link{Path: link}})
			if tt.refused {
				if !errors.Is(err, pty.ErrLinkTaken) {
					t.Fatalf("Open = %v, want ErrLinkTaken", err)
				}
				after, err := os.Lstat(link)
				if err != nil || !os.SameFile(before, after) || !before.ModTime().Equal(after.ModTime()) {
					t.Fatalf("the existing file was modified: %v, %v", after, err)
				}
				return
			}
			if err != nil {
				t.Fatal(err)
			}

			if p.Path() != link {
				t.Errorf("Path = %q, want %q", p.Path(), link)
			}
			if target, err := os.Readlink(link); err != nil || target != p.Node() {
				t.Errorf("the link points to %q, %v, want %q", target, err, p.Node())
			}

			if err := p.Close(); err != nil {
				t.Fatal(err)
			}
			if left, err := os.ReadDir(dir); err != nil || len(left) != 0 {
				t.Errorf("directory after Close = %v, %v, want it empty", left, err)
			}
		})
	}
}

func TestCloseLeavesAnothersLink(t *testing.T) {
	link := filepath.Join(t.TempDir(), "tty")
	first, err := pty.Open(pty.Config{Link: pty.Link{Path: link}})
	if err != nil {
		t.Fatal(err)
	}
	second, err := pty.Open(pty.Config{Link: pty.Link{Path: link}}) // a restarted agent, while the old one is still stopping
	if err != nil {
		t.Fatal(err)
	}

	if err := first.Close(); err != nil {
		t.Fatal(err)
	}
	if target, err := os.Readlink(link); err != nil || target != second.Node() {
		t.Fatalf("the link points to %q, %v, want %q", target, err, second.Node())
	}

	if err := os.Remove(link); err != nil {
		t.Fatal(err)
	}
	if err := second.Close(); err != nil {
		t.Fatalf("Close without the link = %v", err)
	}
}

// TestOwnDevpts creates a PTY in a private devpts whose directory is bind-mounted elsewhere, as in a container.
// The symlink must work there, even after the PTY is replaced.
func TestOwnDevpts(t *testing.T) {
	if os.Geteuid() != 0 {
		t.Skip("only root mounts file systems")
	}

	dir, seen := t.TempDir(), t.TempDir()
	link := pty.Link{Path: filepath.Join(dir, "tty"), Devpts: filepath.Join(dir, ".tty")}
	if err := os.Mkdir(link.Devpts, 0o755); err != nil {
		t.Fatal(err)
	}
	for _, m := range []struct {
		from, to, kind, data string
		flags                uintptr
	}{
		{"devpts", link.Devpts, "devpts", "newinstance", 0},
		{dir, seen, "", "", unix.MS_BIND | unix.MS_REC},
	} {
		if err := unix.Mount(m.from, m.to, m.kind, m.flags, m.data); err != nil {
			t.Skip("mount: ", err)
		}
		defer func() { _ = unix.Unmount(m.to, unix.MNT_DETACH) }()
	}

	for range 2 {
		p, err := pty.Open(pty.Config{Link: link})
		if err != nil {
			t.Fatal(err)
		}
		wait.CloseIfHung(t, "the PTY", p)
		app, err := os.OpenFile(filepath.Join(seen, "tty"), os.O_RDWR|unix.O_NOCTTY, 0)
		if err != nil {
			t.Fatal(err)
		}
		defer app.Close() // keep it open so that the next PTY gets a different number

		if _, err := app.Write([]byte("x")); err != nil {
			t.Error(err)
		}
		b := make([]byte, 4096)
		for n := 0; n == 0; {
			if n, _, err = p.Read(b); err != nil || n > 0 && b[0] != 'x' {
				t.Fatalf("Read = %q, %v, want x", b[:n], err)
			}
		}

		if err := p.Close(); err != nil {
			t.Error(err)
		}
		if _, err := os.Lstat(link.Path); !os.IsNotExist(err) {
			t.Errorf("Lstat of the link after Close = %v, want it removed", err)
		}
	}
}
