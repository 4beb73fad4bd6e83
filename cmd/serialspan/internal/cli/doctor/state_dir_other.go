//go:build !linux

package doctor

// isOnTmpfs always returns false, because tmpfs is detected only on Linux.
func isOnTmpfs(string) bool { return false }
