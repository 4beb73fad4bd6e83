package system

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"time"

	"golang.org/x/sys/windows"

	"github.com/serialspan/serialspan/mesh/internal/winrights"
)

// NoFollow is 0 on Windows. Other users cannot write to our folders, so they cannot place links there.
const NoFollow = 0

// renameTime is how long Rename waits for a program that has one of the files open, such as a virus scanner.
const renameTime = 2 * time.Second

var errUntrusted = errors.New("others can change it")

// MakePrivateDir creates a folder that only this user can access. It fails if the folder exists and
// others can access it.
func MakePrivateDir(dir string) error {
	if err := makeDir(dir, self().PrivateDir()); err != nil {
		return err
	}
	return checkPath(dir, winrights.Read|winrights.Change)
}

// MakeSharedDir creates a folder that only this user can change, unless it already exists. If this user
// is an administrator, everyone can read the folder.
func MakeSharedDir(dir string) error { return makeDir(dir, self().SharedDir()) }

// makeDir creates a folder and its parents. Any user can create a folder in ProgramData, so makeDir
// checks that ConfigDir and ProgramDir are trusted even if they already exist.
func makeDir(dir, sddl string) error {
	dir, err := filepath.Abs(dir)
	if err != nil {
		return err
	}
	if above := filepath.Dir(dir); above != dir {
		if err := MakeSharedDir(above); err != nil {
			return err
		}
	}

	if _, err := os.Lstat(dir); errors.Is(err, fs.ErrNotExist) {
		name, nameErr := windows.UTF16PtrFromString(dir)
		access, err := attributes(sddl)
		if err = errors.Join(nameErr, err); err == nil {
			err = windows.CreateDirectory(name, access)
		}
		if err != nil && !errors.Is(err, fs.ErrExist) {
			return &fs.PathError{Op: "mkdir", Path: dir, Err: err}
		}
	}

	if strings.EqualFold(dir, ConfigDir()) || strings.EqualFold(dir, ProgramDir()) {
		return CheckTrusted(dir)
	}
	return nil
}

// CreatePrivate creates a file that only this user can read, and opens it for writing. If the file
// exists, the error wraps fs.ErrExist. The access list is set atomically when the file is created.
func CreatePrivate(path string) (*os.File, error) {
	name, nameErr := windows.UTF16PtrFromString(path)
	access, err := attributes(self().PrivateFile())
	var h windows.Handle
	if err = errors.Join(nameErr, err); err == nil {
		h, err = windows.CreateFile(name, windows.GENERIC_WRITE, windows.FILE_SHARE_READ, access, windows.CREATE_NEW, windows.FILE_ATTRIBUTE_NORMAL, 0)
	}
	if err != nil {
		return nil, &fs.PathError{Op: "open", Path: path, Err: err}
	}
	return os.NewFile(uintptr(h), path), nil
}

// MayWrite reports whether this process can create files in a folder.
func MayWrite(dir string) bool {
	f, err := CreatePrivateIn(dir, ".probe-")
	if err != nil {
		return false
	}
	_ = f.Close()
	_ = os.Remove(f.Name())
	return true
}

// Rename is like os.Rename, but retries for a short time while another program has one of the files
// open. The caller must have closed both files.
func Rename(from, to string) error {
	for began := time.Now(); ; time.Sleep(20 * time.Millisecond) {
		err := os.Rename(from, to)
		isOpen := errors.Is(err, windows.ERROR_SHARING_VIOLATION) || errors.Is(err, windows.ERROR_ACCESS_DENIED)
		if !isOpen || time.Since(began) > renameTime {
			return err
		}
	}
}

// SyncDir does nothing. Windows cannot sync a folder, and NTFS journals its directory entries.
func SyncDir(string) error { return nil }

// Lock locks a file until it is closed. It does not block: if the file is already locked, it returns
// ErrLocked.
func Lock(f *os.File) error {
	err := windows.LockFileEx(windows.Handle(f.Fd()), windows.LOCKFILE_EXCLUSIVE_LOCK|windows.LOCKFILE_FAIL_IMMEDIATELY, 0, 1, 0, new(windows.Overlapped))
	if errors.Is(err, windows.ERROR_LOCK_VIOLATION) {
		return ErrLocked
	}
	return err
}
