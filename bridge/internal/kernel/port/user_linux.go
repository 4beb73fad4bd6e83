//go:build !portable

package port

import (
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"
)

// Look checks whether Open would fail, without opening the tty. Open may still fail when Look
// returns nil. Errors: *BusyError, ErrNotTTY, fs.ErrNotExist, fs.ErrPermission.
func Look(path string) error {
	err := unix.Faccessat(unix.AT_FDCWD, path, unix.R_OK|unix.W_OK, unix.AT_EACCESS)
	if err == nil {
		err = usedByOther(path)
	}
	if err == nil {
		err = lockedByOther(path)
	}
	return openError(path, err)
}

// usedByOther returns a *BusyError with the program's name if another process has locked the
// tty, or has it open. It returns ErrNotTTY if the path is not a tty.
//
// It searches /proc and opens nothing. An open would detect the conflict too, but Linux raises DTR and
// RTS before it refuses an open. That could reset the board that the other program is using.
//
// Only root sees which process has a tty open; other users see locks only. Processes of other PID
// namespaces are not visible at all. For these cases openTTY uses flock and TIOCEXCL. A PTY is not
// checked, because it has no modem lines, and is often kept open on purpose.
func usedByOther(path string) error {
	var tty unix.Stat_t
	if unix.Stat(path, &tty) != nil || tty.Mode&unix.S_IFMT != unix.S_IFCHR {
		return nil
	}

	number := uint64(tty.Rdev) // 32 bits on some architectures
	device := fmt.Sprintf("/sys/dev/char/%d:%d", unix.Major(number), unix.Minor(number))
	in, err := os.Readlink(device)
	if err != nil {
		return nil // a PTY is not in sysfs
	}
	if class := subsystem(device); class != "" && class != "tty" {
		return ErrNotTTY
	}
	if strings.Contains(in, "/virtual/") {
		return nil
	}

	if os.Geteuid() != 0 {
		return lockedByOther(path)
	}

	processes, err := os.ReadDir("/proc")
	if err != nil {
		return nil
	}
	for _, p := range processes {
		pid, err := strconv.Atoi(p.Name())
		if err != nil || pid == os.Getpid() {
			continue
		}
		if hasOpen(filepath.Join("/proc", p.Name(), "fd"), number) {
			return busyBy(path, pid)
		}
	}
	return nil
}

// lockedByOther returns a *BusyError with the program's name if another process has locked the tty. It
// takes about 10 ms, because the kernel waits for all processors before it lists its locks.
func lockedByOther(path string) error {
	var tty unix.Stat_t
	if unix.Stat(path, &tty) != nil {
		return nil
	}
	if pid := lockedBy(&tty); pid != 0 && pid != os.Getpid() {
		return busyBy(path, pid)
	}
	return nil
}

// lockedBy returns the ID of the process that has locked the file by flock; 0 if there is none
// or it is not visible.
// Each row of /proc/locks is "1: FLOCK ADVISORY WRITE pid major:minor:inode 0 EOF",
// proc_locks(5), with the numbers of the file system in hexadecimal.
func lockedBy(file *unix.Stat_t) int {
	locks, err := os.ReadFile("/proc/locks")
	if err != nil {
		return 0
	}
	system := uint64(file.Dev) // 32 bits on some architectures
	place := fmt.Sprintf("%02x:%02x:%d", unix.Major(system), unix.Minor(system), file.Ino)
	for row := range strings.Lines(string(locks)) {
		if f := strings.Fields(row); len(f) == 8 && f[1] == "FLOCK" && f[5] == place {
			pid, _ := strconv.Atoi(f[4])
			return max(pid, 0)
		}
	}
	return 0
}

// busyBy returns the error for a port that the process with the given ID is using.
func busyBy(path string, pid int) *BusyError {
	return &BusyError{Path: path, By: fmt.Sprintf("%s (pid %d)", programOf(fmt.Sprintf("/proc/%d", pid)), pid)}
}

// hasOpen reports whether a process has the device with this number open. dir is the fd folder
// of the process in /proc. It calls stat only for files below /dev: on a network file system
// stat may hang.
func hasOpen(dir string, number uint64) bool {
	descriptors, err := os.Open(dir)
	if err != nil {
		return false
	}
	defer func() { _ = descriptors.Close() }()
	names, _ := descriptors.Readdirnames(-1)
	for _, n := range names {
		link := filepath.Join(dir, n)
		if target, err := os.Readlink(link); err != nil || !strings.HasPrefix(target, "/dev/") {
			continue
		}
		var open unix.Stat_t
		if unix.Stat(link, &open) == nil && open.Mode&unix.S_IFMT == unix.S_IFCHR && uint64(open.Rdev) == number {
			return true
		}
	}
	return false
}

// programOf returns a name for the process with this folder in /proc: the name of its systemd
// service, which says more than "node" or "python3", or else that of its program.
func programOf(dir string) string {
	group := filepath.Base(attribute(dir, "cgroup"))
	if service, ok := strings.CutSuffix(group, ".service"); ok {
		return service
	}
	return attribute(dir, "comm")
}
