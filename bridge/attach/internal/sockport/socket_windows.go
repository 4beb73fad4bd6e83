package sockport

import "golang.org/x/sys/windows"

// soOOBInline is SO_OOBINLINE in winsock2.h.
const soOOBInline = 0x0100

func setUrgentInline(fd uintptr) error {
	return windows.SetsockoptInt(windows.Handle(fd), windows.SOL_SOCKET, soOOBInline, 1)
}
