//go:build !linux

package ttypath

// nodeAt returns zero, because only Linux containers have separate nodes for the same device.
func nodeAt(string) node { return node{} }
