//go:build !linux

package profile

// isSameNode is needed by agents only, and they run on Linux.
func isSameNode(string, string) bool { return false }
