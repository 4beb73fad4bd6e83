//go:build unix

package web

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
)

func TestStablePath(t *testing.T) {
	dir := t.TempDir()
	link := filepath.Join(dir, "usb-b")
	if err := errors.Join(os.Symlink("/dev/gone", filepath.Join(dir, "usb-a")), os.Symlink("/dev/null", link)); err != nil {
		t.Fatal(err)
	}

	for _, test := range []struct{ name, dir, tty, want string }{
		{"link", dir, "/dev/null", link},
		{"links to other ttys", dir, "/dev/zero", "/dev/zero"},
		{"no udev", filepath.Join(dir, "missing"), "/dev/null", "/dev/null"},
	} {
		if got := stablePath(test.dir, test.tty); got != test.want {
			t.Errorf("%s: got %q, want %q", test.name, got, test.want)
		}
	}
}
