package readable

import (
	"unsafe"

	"golang.org/x/sys/windows"
)

// pollRdNorm is POLLRDNORM in winsock2.h.
const pollRdNorm = 0x0100

var wsaPoll = windows.NewLazySystemDLL("ws2_32.dll").NewProc("WSAPoll")

// Descriptor reports whether a read of the socket would not block.
func Descriptor(fd uintptr) bool {
	asked := struct { // WSAPOLLFD
		socket          uintptr
		events, results int16
	}{socket: fd, events: pollRdNorm}
	n, _, _ := wsaPoll.Call(uintptr(unsafe.Pointer(&asked)), 1, 0)
	return int32(n) > 0
}
