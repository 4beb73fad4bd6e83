package system

import (
	"errors"
	"path/filepath"

	"golang.org/x/sys/unix"
)

// IsOnTmpfs reports whether a file or directory is on tmpfs, or will be once it is created.
func IsOnTmpfs(path string) bool {
	var info unix.Statfs_t
	err := unix.Statfs(path, &info)
	if parent := filepath.Dir(path); errors.Is(err, unix.ENOENT) && parent != path {
		return IsOnTmpfs(parent)
	}
	return err == nil && info.Type == unix.TMPFS_MAGIC
}
