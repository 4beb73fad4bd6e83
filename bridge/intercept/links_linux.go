package intercept

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"golang.org/x/sys/unix"
)

// linkDirPrefix is the prefix of the name of every linkDir.
const linkDirPrefix = "serialspan-run-"

// linkDir is a temporary directory that holds the links of devices without a Device.Link. Links are
// needed because a PTY's own path cannot be opened again after a hang-up. The zero value creates the
// directory when it is first needed.
type linkDir struct {
	dir   *os.File // the directory, locked with flock while this process runs; nil until it is created
	links int
}

// path returns the path for a device's link, or "" if the directory cannot be created.
func (d *linkDir) path(device string) string {
	hasLogind := unix.Access("/run/systemd/seats", unix.F_OK) == nil
	for _, parent := range linkParents(os.Geteuid(), hasLogind) {
		if d.dir == nil && filepath.IsAbs(parent) {
			removeLeftDirs(parent)
			d.dir = makeLinkDir(parent)
		}
	}
	if d.dir == nil {
		return ""
	}

	// Programs name their lock files after the last element of the path, so each device needs a distinct name.
	name := "tty-" + strings.Map(func(r rune) rune {
		isLower := r >= 'a' && r <= 'z'
		isDigit := r >= '0' && r <= '9'
		if isLower || isDigit {
			return r
		}
		return '-'
	}, device[:min(len(device), 32)])

	d.links++
	if d.links > 1 {
		name += fmt.Sprintf(".%d", d.links)
	}
	return filepath.Join(d.dir.Name(), name)
}

// lastSystemUser is the highest user ID that systemd treats as a system user by default.
const lastSystemUser = 999

// linkParents returns the directories in which a linkDir may be created, in order of preference.
//
// /dev/shm normally comes first, because some programs, such as agetty, prepend /dev to any path outside
// it. But systemd-logind removes a regular user's files from /dev/shm when that user's last session
// ends, even if one of the user's services is still running (RemoveIPC in logind.conf(5)). Another user
// could then claim the path. So regular users prefer /tmp, where the lock keeps systemd-tmpfiles from
// removing the directory.
func linkParents(user int, hasLogind bool) []string {
	if hasLogind && user > lastSystemUser {
		return []string{os.TempDir(), "/dev/shm"}
	}
	return []string{"/dev/shm", os.TempDir()}
}

// makeLinkDir creates and locks a directory that all users may enter. It returns nil on failure.
func makeLinkDir(parent string) *os.File {
	path, err := os.MkdirTemp(parent, linkDirPrefix)
	if err != nil {
		return nil
	}
	dir, err := os.Open(path)
	if err != nil || unix.Flock(int(dir.Fd()), unix.LOCK_EX) != nil || dir.Chmod(0o711) != nil {
		_ = dir.Close()
		_ = os.Remove(path)
		return nil
	}
	return dir
}

// removeLeftDirs removes the directories that killed processes of this user have left behind. Such a
// directory contains a link, but is not locked.
func removeLeftDirs(parent string) {
	entries, _ := os.ReadDir(parent)
	for _, e := range entries {
		if e.IsDir() && strings.HasPrefix(e.Name(), linkDirPrefix) {
			removeIfLeft(filepath.Join(parent, e.Name()))
		}
	}
}

func removeIfLeft(path string) {
	dir, err := os.OpenFile(path, os.O_RDONLY|unix.O_DIRECTORY|unix.O_NOFOLLOW, 0)
	if err != nil {
		return
	}
	defer dir.Close()

	var stat unix.Stat_t
	fd := int(dir.Fd())
	if unix.Fstat(fd, &stat) != nil || int(stat.Uid) != os.Geteuid() || unix.Flock(fd, unix.LOCK_EX|unix.LOCK_NB) != nil {
		return
	}

	links, _ := dir.ReadDir(-1)
	for _, link := range links {
		if link.Type() == os.ModeSymlink {
			_ = unix.Unlinkat(fd, link.Name(), 0)
		}
	}
	if len(links) > 0 { // an empty directory may be new, and about to be locked
		_ = unix.Rmdir(path)
	}
}

// remove removes the directory. Its links must already have been removed.
func (d *linkDir) remove() {
	if d.dir != nil {
		_ = os.Remove(d.dir.Name())
		_ = d.dir.Close()
	}
}
