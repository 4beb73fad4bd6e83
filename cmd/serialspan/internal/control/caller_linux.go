package control

import (
	"unsafe"

	"golang.org/x/sys/unix"
)

// callerAt returns the user and groups of the process at the other end of a UNIX socket.
func callerAt(fd uintptr) (Caller, error) {
	credentials, err := unix.GetsockoptUcred(int(fd), unix.SOL_SOCKET, unix.SO_PEERCRED)
	if err != nil {
		return Caller{}, err
	}
	return Caller{User: int(credentials.Uid), Groups: append([]int{int(credentials.Gid)}, peerGroups(fd)...)}, nil
}

// peerGroups returns the supplementary groups of the process at the other end. It asks the
// kernel and doesn't read /etc/group, since a process may have fewer groups than its user.
func peerGroups(fd uintptr) []int {
	groups := make([]uint32, 32)
	for {
		size := uint32(len(groups) * 4)
		_, _, errno := unix.Syscall6(unix.SYS_GETSOCKOPT, fd, unix.SOL_SOCKET, unix.SO_PEERGROUPS,
			uintptr(unsafe.Pointer(&groups[0])), uintptr(unsafe.Pointer(&size)), 0)
		if errno == unix.ERANGE && int(size) > len(groups)*4 {
			groups = make([]uint32, size/4) // at most NGROUPS_MAX, 65536
			continue
		}
		if errno != 0 {
			return nil
		}
		var all []int
		for _, gid := range groups[:size/4] {
			all = append(all, int(gid))
		}
		return all
	}
}
