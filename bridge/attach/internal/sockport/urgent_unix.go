//go:build unix

package sockport

import "golang.org/x/sys/unix"

func setUrgentInline(fd uintptr) error {
	return unix.SetsockoptInt(int(fd), unix.SOL_SOCKET, unix.SO_OOBINLINE, 1)
}
