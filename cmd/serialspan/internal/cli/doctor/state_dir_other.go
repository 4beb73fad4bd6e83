//go:build !linux

package doctor

// isOnTmpfs can tell only on Linux.
func isOnTmpfs(string) bool { return false }
