package intercept

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"golang.org/x/sys/unix"
)

// linkDirPrefix begins the name of each linkDir.
const linkDirPrefix = "serialspan-run-"

// linkDir is a temporary directory for the links of devices that have none of their own. A PTY's own
// path would not work again after a hang-up. The zero value makes the directory when it is needed.
type linkDir struct {
	dir   *os.File // locked by flock while this process lives; nil: none
	links int
}

// path returns the path for the link of a device; empty: no directory can be made.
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
	// Programs name their lock files after the last element, so each device has its own.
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

// lastSystemUser is the highest user ID that systemd takes for a system user by default.
const lastSystemUser = 999

// linkParents returns where a linkDir may be made, the best place first.
//
// Some programs, such as agetty, put /dev before any other path. But systemd-logind empties /dev/shm of a
// person's files at each last logout, also while a service of that user runs (RemoveIPC in logind.conf(5)).
// Another user could then take the path. In /tmp, the lock keeps systemd-tmpfiles away.
func linkParents(user int, hasLogind bool) []string {
	if hasLogind && user > lastSystemUser {
		return []string{os.TempDir(), "/dev/shm"}
	}
	return []string{"/dev/shm", os.TempDir()}
}

// makeLinkDir returns a new directory that all users may enter, or nil.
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

// removeLeftDirs removes the directories of this user's killed processes. Those have a link and no lock.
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
	if len(links) > 0 { // an empty one may be new, and about to be locked
		_ = unix.Rmdir(path)
	}
}

// remove removes the directory, after its links.
func (d *linkDir) remove() {
	if d.dir != nil {
		_ = os.Remove(d.dir.Name())
		_ = d.dir.Close()
	}
}
