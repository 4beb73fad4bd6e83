package pty

import (
	"errors"
	"fmt"
	"os"
	"runtime"
	"strings"

	"golang.org/x/sys/unix"
)

// nobody is the ID of the user, and of the group, that owns no files. The kernel also shows it as
// the owner of files whose real owner does not exist in this user namespace.
const nobody = 65534

// credentials are what a user may do with files.
type credentials struct {
	user   int // 0: those of this process
	groups []int
}

// use runs f with these rights. A process that does not run as root can't change its rights:
// there f runs with those of the process.
func (r credentials) use(f func() error) error {
	if r.user == 0 || os.Geteuid() != 0 {
		return f()
	}
	done := make(chan error, 1)
	go func() {
		// On Linux each thread has its own rights (setfsuid(2), credentials(7)). If the
		// thread does not get its old rights back, it stays locked and ends with this
		// goroutine.
		runtime.LockOSThread()
		own, err := unix.Getgroups()
		if err == nil {
			err = r.apply()
		}
		if err == nil {
			err = f()
		}
		if (credentials{0, own}).apply() == nil {
			runtime.UnlockOSThread()
		}
		done <- err
	}()
	return <-done
}

// apply gives the rights to the calling thread. For any user but root the kernel also removes the
// capabilities that override permissions (capabilities(7)).
func (r credentials) apply() error {
	group := nobody
	if r.user == 0 {
		group = os.Getegid()
	} else if len(r.groups) > 0 {
		group = r.groups[0]
	}
	err := unix.Setgroups(r.groups)
	_, _ = unix.SetfsgidRetGid(group)
	_, _ = unix.SetfsuidRetUid(r.user)
	// These calls don't report errors. A further call with -1 changes nothing and returns the
	// ID in force.
	if now, _ := unix.SetfsuidRetUid(-1); err == nil && now != r.user {
		err = unix.EPERM
	}
	if now, _ := unix.SetfsgidRetGid(-1); err == nil && now != group {
		err = unix.EPERM
	}
	if err != nil {
		return fmt.Errorf("switch to user %d: %v; the agent needs the CAP_SETUID and CAP_SETGID capabilities", r.user, err)
	}
	return nil
}

// maxLinks is how many symbolic links a path may have. The kernel has the same limit
// (path_resolution(7)).
const maxLinks = 40

// followAsRoot opens a path to a directory step by step, with root's rights. It stops where another
// user could make the path lead elsewhere. It returns a descriptor of the directory where it
// stopped, which the caller closes (-1: none), the rest of the path, and that user's rights for
// the rest. rest is empty if it reached the directory. With makeDirs it makes missing directories
// until it stops.
func followAsRoot(dir string, makeDirs bool) (at int, rest string, creds credentials, err error) {
	if at, err = unix.Open("/", unix.O_PATH|unix.O_CLOEXEC, 0); err != nil {
		return -1, "", credentials{}, err
	}
	for links := 0; ; {
		name, after, _ := strings.Cut(strings.TrimLeft(dir, "/"), "/")
		if name == "" {
			return at, "", credentials{}, nil
		}
		next, info, err := openStep(at, name)
		if errors.Is(err, unix.ENOENT) && makeDirs && links < maxLinks {
			links++ // another process may remove it again and again
			if err = unix.Mkdirat(at, name, 0o755); err == nil || errors.Is(err, unix.EEXIST) {
				continue // open it and check its owner
			}
		}
		if err != nil {
			return at, "", credentials{}, fmt.Errorf("open directory %q along the path: %w", name, err)
		}
		dir = strings.TrimLeft(after, "/")
		if info.Mode&unix.S_IFMT != unix.S_IFLNK {
			_ = unix.Close(at)
			at = next
			if creds, ok := whoCanReplace(info); ok && dir != "" {
				return at, dir, creds, nil
			}
			continue
		}
		target, err := readLink(next, "")
		_ = unix.Close(next)
		links++
		if err == nil && links > maxLinks {
			err = unix.ELOOP
		}
		if err != nil {
			return at, "", credentials{}, fmt.Errorf("follow link %q along the path: %w", name, err)
		}
		dir = target + "/" + dir
		if isForeign(info.Uid) {
			return at, dir, credentials{user: int(info.Uid)}, nil
		}
		if strings.HasPrefix(target, "/") {
			_ = unix.Close(at)
			if at, err = unix.Open("/", unix.O_PATH|unix.O_CLOEXEC, 0); err != nil {
				return -1, "", credentials{}, err
			}
		}
	}
}

// openStep opens an entry of a directory. It does not follow a link.
func openStep(at int, name string) (fd int, info unix.Stat_t, err error) {
	const how = unix.O_PATH | unix.O_NOFOLLOW | unix.O_CLOEXEC
	fd, err = unix.Openat(at, name, how|unix.O_DIRECTORY, 0) // mounts it, if need be (open(2), O_PATH)
	if errors.Is(err, unix.ENOTDIR) {
		fd, err = unix.Openat(at, name, how, 0)
	}
	if err == nil {
		if err = unix.Fstat(fd, &info); err != nil {
			_ = unix.Close(fd)
		}
	}
	return fd, info, err
}

// whoCanReplace returns the rights of a user, other than root, who can replace entries of a directory.
// In a directory with the sticky bit only the owner of an entry can replace it.
func whoCanReplace(dir unix.Stat_t) (creds credentials, ok bool) {
	free := dir.Mode&unix.S_ISVTX == 0
	switch {
	case isForeign(dir.Uid):
		return credentials{user: int(dir.Uid)}, true
	case free && dir.Mode&unix.S_IWOTH != 0:
		return credentials{user: nobody}, true
	case free && dir.Mode&unix.S_IWGRP != 0 && isForeign(dir.Gid):
		return credentials{user: nobody, groups: []int{int(dir.Gid)}}, true
	}
	return credentials{}, false
}

// isForeign reports whether the ID is a real user or group other than root.
func isForeign(id uint32) bool { return id != 0 && id != nobody }
