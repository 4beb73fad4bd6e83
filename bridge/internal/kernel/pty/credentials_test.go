package pty_test

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/serialspan/serialspan/bridge/internal/kernel/pty"
)

// TestLinkRights checks that an agent running as root creates a symlink with the permissions of the requesting
// user. For requests from root, it uses the permissions of any user who could redirect the path.
func TestLinkRights(t *testing.T) {
	if os.Geteuid() != 0 {
		t.Skip("needs root, to take the rights of others")
	}

	const one, two, group = 12345, 12346, 12347 // IDs that no real user or group has
	for _, test := range []struct {
		name    string
		link    string
		user    int
		groups  []int
		makes   bool
		refused bool
	}{
		{"own directory", "one/x", one, nil, false, false},
		{"root's directory", "root/x", one, nil, false, true},
		{"another's directory", "one/x", two, nil, false, true},
		{"own link to root's directory", "one/to-root/x", one, nil, false, true},
		{"a directory for all", "all/x", one, nil, false, false},
		{"behind root's back", "closed/all/x", one, nil, false, true},
		{"a directory of the group", "group/x", one, []int{group}, false, false},
		{"a directory of another group", "group/x", one, []int{two}, false, true},
		{"a directory of root's group", "roots-group/x", one, nil, false, true},
		{"nobody knows who asks", "all/x", -1, nil, false, true},

		{"root", "root/x", 0, nil, false, false},
		{"root, in a user's directory", "one/x", 0, nil, false, false},
		{"root, below a user's directory", "one/own/x", 0, nil, false, false},
		{"root, below a user's, who leads to root's", "one/to-root/x", 0, nil, false, true},
		{"root, by a user's link in a directory for all", "all/to-root/x", 0, nil, false, true},
		{"root, by root's link", "root/to-all/x", 0, nil, false, false},
		{"root, by root's link that begins at the top", "root/to-one/x", 0, nil, false, false},
		{"root, below a directory that a group may change", "group/roots/x", 0, nil, false, true},
		{"root, below a directory that all may change", "open/roots/x", 0, nil, false, true},
		{"root, a circle", "root/circle/x", 0, nil, false, true},
		{"root, missing directories", "root/a/b/x", 0, nil, false, true},
		{"root, missing directories are made", "root/a/b/x", 0, nil, true, false},
		{"root, missing directories where a user leads to root's", "one/to-root/a/b/x", 0, nil, true, true},
	} {
		t.Run(test.name, func(t *testing.T) {
			dir := t.TempDir()
			at := func(name string) string { return filepath.Join(dir, name) }
			errs := []error{os.Chmod(filepath.Dir(dir), 0o755), os.Chmod(dir, 0o755)}
			for _, d := range []struct {
				name     string
				mode     fs.FileMode
				uid, gid int
			}{
				{"one", 0o755, one, one}, {"one/own", 0o755, one, one}, {"root", 0o755, 0, 0}, {"all", 0o777 | fs.ModeSticky, 0, 0},
				{"closed", 0o700, 0, 0}, {"closed/all", 0o777, 0, 0}, {"group", 0o775, 0, group}, {"group/roots", 0o755, 0, 0},
				{"roots-group", 0o775, 0, 0}, {"open", 0o777, 0, 0}, {"open/roots", 0o755, 0, 0},
			} {
				errs = append(errs, os.Mkdir(at(d.name), 0o700), os.Chown(at(d.name), d.uid, d.gid), os.Chmod(at(d.name), d.mode))
			}
			errs = append(errs, os.Symlink("../root", at("one/to-root")), os.Symlink("../root", at("all/to-root")), os.Lchown(at("all/to-root"), one, one),
				os.Symlink("../all", at("root/to-all")), os.Symlink(at("one"), at("root/to-one")), os.Symlink("circle", at("root/circle")))
			if err := errors.Join(errs...); err != nil {
				t.Fatal(err)
			}

			p, err := pty.Open(pty.Config{Link: pty.Link{Path: at(test.link), User: test.user, Groups: test.groups, MakeDirs: test.makes}})
			if (err != nil) != test.refused {
				t.Fatalf("Open = %v; want an error: %v", err, test.refused)
			}
			if err != nil {
				if test.user > 0 && (!errors.Is(err, fs.ErrPermission) || !strings.Contains(err.Error(), "user 1234")) {
					t.Errorf("Open = %v, want a permission error that names the user", err)
				}
				if _, err := os.Lstat(at(test.link)); err == nil {
					t.Error("the link exists although Open failed")
				}
				return
			}

			info, err := os.Lstat(at(test.link))
			if err != nil {
				t.Fatal(err)
			}
			if owner := int(info.Sys().(*syscall.Stat_t).Uid); test.user != 0 && owner != test.user {
				t.Errorf("link owner = %d, want %d", owner, test.user)
			}

			if err := p.Close(); err != nil {
				t.Error(err)
			}
			if _, err := os.Lstat(at(test.link)); !errors.Is(err, fs.ErrNotExist) {
				t.Errorf("Close leaves the link: %v", err)
			}
		})
	}

	// The process must still have root's permissions.
	if err := os.WriteFile(filepath.Join(t.TempDir(), "x"), nil, 0o600); err != nil {
		t.Error(err)
	}
}
