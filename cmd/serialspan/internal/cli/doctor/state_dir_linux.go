package doctor

import (
	"errors"
	"path/filepath"

	"golang.org/x/sys/unix"
)

// isOnTmpfs reports whether a directory is on tmpfs, or will be once the agent has created it.
func isOnTmpfs(dir string) bool {
	var info unix.Statfs_t
	err := unix.Statfs(dir, &info)
	if parent := filepath.Dir(dir); errors.Is(err, unix.ENOENT) && parent != dir {
		return isOnTmpfs(parent)
	}
	return err == nil && info.Type == unix.TMPFS_MAGIC
}
