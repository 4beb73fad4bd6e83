//go:build !linux

package client

// shortSocketPath returns path: only Linux has /proc/self/fd, which would make it shorter.
func shortSocketPath(path string) (short string, done func(), err error) {
	return path, func() {}, nil
}
