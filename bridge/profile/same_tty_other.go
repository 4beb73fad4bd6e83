//go:build !linux

package profile

// isSameNode returns false, because only Linux containers have separate nodes for the same device.
func isSameNode(string, string) bool { return false }
