//go:build !portable

package underlay

import (
	"sync"
	"sync/atomic"
	"syscall"
	"unsafe"

	"golang.org/x/sys/unix"

	"github.com/serialspan/serialspan/mesh/rawio"
)

// inbound receives datagrams. On a dedicated socket, it asks the kernel for two datagrams per call. If
// it gets only one, it knows that the socket is drained, so the reader can wait without another system
// call.
type inbound struct {
	isDedicated atomic.Bool

	mu       sync.Mutex
	messages [2]message
	headers  [2]struct { // struct mmsghdr of recvmmsg(2)
		unix.Msghdr
		n uint32
	}
	spare       []byte // buffer for the second datagram
	wanted, got uintptr
	errno       syscall.Errno
	try         func(fd uintptr) bool // the method value of call, stored to avoid an allocation per read
}

// call makes the recvmmsg system call. It returns false if the call would block.
func (in *inbound) call(fd uintptr) bool {
	for in.errno = unix.EINTR; in.errno == unix.EINTR; {
		in.got, _, in.errno = syscall.RawSyscall6(unix.SYS_RECVMMSG, fd, uintptr(unsafe.Pointer(&in.headers)), in.wanted, unix.MSG_DONTWAIT, 0, 0)
	}
	return in.errno != unix.EAGAIN
}

// receive waits for a datagram, and copies it to b. The returned message holds the source address and
// oobn bytes of control messages.
func (in *inbound) receive(file *rawio.File, b []byte) (m *message, n, oobn int, err error) {
	if second := &in.headers[1]; in.got == 2 {
		in.got = 0
		return &in.messages[1], copy(b, in.spare[:second.n]), int(second.Controllen), nil
	}

	in.wanted = 0
	in.addBuffer(b)
	if in.isDedicated.Load() {
		if len(in.spare) != len(b) {
			in.spare = make([]byte, len(b))
		}
		in.addBuffer(in.spare)
	}

	err = file.Read(in.try)
	in.messages[0].release()
	switch {
	case err != nil:
		return nil, 0, 0, err
	case in.errno != 0:
		return nil, 0, 0, in.errno
	case in.got < in.wanted:
		file.Drained()
	}
	return &in.messages[0], int(in.headers[0].n), int(in.headers[0].Controllen), nil
}

// addBuffer adds a buffer for the next system call.
func (in *inbound) addBuffer(b []byte) {
	m := &in.messages[in.wanted]
	m.fillHeader(&in.headers[in.wanted].Msghdr, b, unix.SizeofSockaddrInet6, len(m.oob))
	in.wanted++
}
