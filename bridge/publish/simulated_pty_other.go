//go:build !linux

package publish

import (
	"errors"
	"io"
)

// OpenSimulatedPTY fails: only Linux has simulated devices.
func OpenSimulatedPTY() (master io.ReadWriteCloser, slavePath string, err error) {
	return nil, "", errors.New("a simulated stick requires a Linux PTY; on this system, publish a real port or a gateway")
}
