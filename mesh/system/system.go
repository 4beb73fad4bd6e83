package system

import (
	"crypto/rand"
	"errors"
	"os"
	"path/filepath"
)

var (
	// ErrExposed is wrapped by the error for a private file that others can read.
	ErrExposed = errors.New("others can read it")
	// ErrLocked is returned by Lock if another process holds the lock.
	ErrLocked = errors.New("another process has locked it")
)

// CreatePrivateIn is like CreatePrivate, but creates a file in dir whose name is prefix followed by
// random characters.
func CreatePrivateIn(dir, prefix string) (*os.File, error) {
	return CreatePrivate(filepath.Join(dir, prefix+rand.Text()[:10]))
}

// UnknownUser is the number of a user who cannot be identified. That user has no rights.
const UnknownUser = -1

// IsAdmin reports whether this process runs as root, or on Windows as SYSTEM or an elevated administrator.
func IsAdmin() bool { return User() == 0 }
