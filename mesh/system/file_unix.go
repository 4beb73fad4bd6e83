//go:build unix

package system

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/serialspan/serialspan/mesh/problem"
)

// NoFollow is the flag that makes os.OpenFile refuse a symbolic link.
const NoFollow = syscall.O_NOFOLLOW

// plainInShell lists the characters that need no quoting in a shell command.
const plainInShell = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789_@%+:,./-"

// MakePrivateDir creates a folder that only this user can access, unless it already exists.
func MakePrivateDir(dir string) error { return os.MkdirAll(dir, 0o700) }

// MakeSharedDir creates a folder that everyone can read and only this user can change, unless it
// already exists.
func MakeSharedDir(dir string) error { return os.MkdirAll(dir, 0o755) }

// CreatePrivate creates a file that only this user can read, and opens it for writing. If the file
// exists, the error wraps fs.ErrExist.
func CreatePrivate(path string) (*os.File, error) {
	return os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
}

// CheckPrivate returns an error that wraps ErrExposed if others can read the file.
func CheckPrivate(f *os.File) error {
	info, err := f.Stat()
	switch {
	case err != nil || info.Mode().Perm()&0o077 == 0:
		return err
	case info.Mode().Perm() == 0o440 && isCredential(f.Name()):
		return nil
	case strings.Trim(f.Name(), plainInShell) != "": // the path would need shell quoting; the caller's error already includes it
		return problem.Advise(fmt.Errorf("mode %#o: %w", info.Mode().Perm(), ErrExposed), "set its mode to 600 with chmod")
	}
	return problem.Advise(fmt.Errorf("mode %#o: %w", info.Mode().Perm(), ErrExposed), "run: chmod 600 "+f.Name())
}

// isCredential reports whether systemd has passed the file to this service. Since version 254, it grants
// access with an ACL, whose mask looks like read permission for the group. See systemd.exec(5).
func isCredential(path string) bool {
	target, linkErr := filepath.EvalSymlinks(path)
	parent, parentErr := os.Stat(filepath.Dir(target))
	credentials, err := os.Stat(os.Getenv("CREDENTIALS_DIRECTORY"))
	return errors.Join(linkErr, parentErr, err) == nil && os.SameFile(parent, credentials)
}

// Owner returns the number of the user who owns a file (see User). It returns UnknownUser after an
// error.
func Owner(path string) int {
	var stat unix.Stat_t
	if unix.Stat(path, &stat) != nil {
		return UnknownUser
	}
	return int(stat.Uid)
}

// CopyAccess gives a new file the owner and mode of an old one.
func CopyAccess(fresh, old string) error {
	info, err := os.Stat(old)
	if err != nil {
		return err
	}
	if was, ok := info.Sys().(*syscall.Stat_t); ok && int(was.Uid) != os.Geteuid() {
		if err := os.Chown(fresh, int(was.Uid), int(was.Gid)); err != nil {
			return err
		}
	}
	return os.Chmod(fresh, info.Mode().Perm())
}

// MayWrite reports whether this process can create files in a folder.
func MayWrite(dir string) bool { return unix.Access(dir, unix.W_OK) == nil }

// Rename is os.Rename. The caller must have closed both files.
func Rename(from, to string) error { return os.Rename(from, to) }

// SyncDir flushes a folder's entries to disk.
func SyncDir(dir string) error {
	d, err := os.Open(dir)
	if err != nil {
		return err
	}
	defer d.Close()
	if err := d.Sync(); err != nil && !errors.Is(err, fs.ErrInvalid) {
		return err
	}
	return nil
}

// Lock locks a file until it is closed. It does not block: if the file is already locked, it returns
// ErrLocked.
func Lock(f *os.File) error {
	err := unix.Flock(int(f.Fd()), unix.LOCK_EX|unix.LOCK_NB)
	if errors.Is(err, unix.EWOULDBLOCK) {
		return ErrLocked
	}
	return err
}
