//go:build darwin || freebsd

package control

import "golang.org/x/sys/unix"

// callerAt returns the user and the first 16 groups of the process at the other end of a UNIX socket.
func callerAt(fd uintptr) (Caller, error) {
	credentials, err := unix.GetsockoptXucred(int(fd), unix.SOL_LOCAL, unix.LOCAL_PEERCRED)
	if err != nil {
		return Caller{}, err
	}
	who := Caller{User: int(credentials.Uid)}
	for _, group := range credentials.Groups[:min(max(int(credentials.Ngroups), 0), len(credentials.Groups))] {
		who.Groups = append(who.Groups, int(group))
	}
	return who, nil
}
