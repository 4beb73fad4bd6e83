//go:build !linux

package system

// IsOnTmpfs always returns false, because tmpfs is detected only on Linux.
func IsOnTmpfs(string) bool { return false }
