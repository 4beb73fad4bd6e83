package pty

import (
	"errors"
	"fmt"
	"os"
	"runtime"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/serialspan/serialspan/mesh/problem"
)

// nobody is the ID of the user, and of the group, that owns no files. The kernel also shows it as
// the owner of files whose real owner does not exist in this user namespace.
const nobody = 65534

// credentials are the user and groups whose permissions apply to file operations.
type credentials struct {
	user   int // user ID; 0 means the credentials of this process
	groups []int
}

// use runs f with these credentials. Only root can change credentials, so in any other process f runs
// with the process's own.
func (r credentials) use(f func() error) error {
	if r.user == 0 || os.Geteuid() != 0 {
		return f()
	}

	done := make(chan error, 1)
	go func() {
		// On Linux each thread has its own credentials (setfsuid(2), credentials(7)). If the old
		// credentials cannot be restored, the thread stays locked and exits with this goroutine.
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

// apply switches the calling thread to these credentials. For any user but root, the kernel also removes
// the capabilities that override file permissions (capabilities(7)).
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

	// setfsuid and setfsgid do not report errors. So verify the result: a call with -1 changes nothing
	// and returns the current ID.
	if now, _ := unix.SetfsuidRetUid(-1); err == nil && now != r.user {
		err = unix.EPERM
	}
	if now, _ := unix.SetfsgidRetGid(-1); err == nil && now != group {
		err = unix.EPERM
	}
	if err != nil {
		return problem.Advise(fmt.Errorf("switch to user %d: %v", r.user, err), "the agent needs the CAP_SETUID and CAP_SETGID capabilities")
	}
	return nil
}

// maxLinks is the maximum number of symbolic links in a path. The kernel has the same limit
// (path_resolution(7)).
const maxLinks = 40

// followAsRoot resolves the path of a directory one component at a time, with root's permissions. It
// stops at the first point where another user could redirect the path. If makeDirs is set, it creates
// missing directories up to that point.
//
// at is a descriptor of the directory where it stopped, or -1. The caller must close it. rest is the
// unresolved part of the path, and is empty if the whole path was resolved. creds are the other user's
// credentials, with which the caller must resolve rest.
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
			links++ // limits the retries if another process keeps removing the directory
			if err = unix.Mkdirat(at, name, 0o755); err == nil || errors.Is(err, unix.EEXIST) {
				continue // open the new directory and check its owner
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

// openStep opens the entry name in the directory at, without following a symbolic link.
func openStep(at int, name string) (fd int, info unix.Stat_t, err error) {
	const how = unix.O_PATH | unix.O_NOFOLLOW | unix.O_CLOEXEC
	fd, err = unix.Openat(at, name, how|unix.O_DIRECTORY, 0) // O_DIRECTORY triggers an automount (open(2), O_PATH)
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

// whoCanReplace returns the credentials of a user other than root who can replace the entries of a
// directory. ok is false if there is no such user. In a directory with the sticky bit, write permission
// is not enough to replace another user's entry.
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
