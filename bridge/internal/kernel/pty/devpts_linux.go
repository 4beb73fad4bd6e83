package pty

import (
	"errors"
	"fmt"
	"path/filepath"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/serialspan/serialspan/bridge/internal/kernel/kernellimit"
	"github.com/serialspan/serialspan/mesh/problem"
)

// Each devpts numbers its terminals from 0, so a slave's path can lead to an unrelated terminal. Even a brief
// open disturbs that terminal: its master may see the close as a hang-up. The checks in this file therefore
// open no slave.

// ErrOtherDevpts is wrapped by errors that report that a terminal's path does not lead to that terminal.
var ErrOtherDevpts = errors.New("it belongs to a different devpts than the master")

// openNewPeer is like openPeer, for the first open after openMaster. Before Linux 4.13, which added
// TIOCGPTPEER, it switches the PTY to opening the slave by its path.
func (p *PTY) openNewPeer(master int) (int, error) {
	peer, err := p.openPeer(master)
	lacksIoctl := errors.Is(err, unix.ENOTTY) || errors.Is(err, unix.EINVAL)
	if !lacksIoctl {
		return peer, err
	}

	isVerified, err := p.usePath(master)
	if err == nil && !isVerified {
		err = p.link.probeDevpts(p.devpts)
	}
	if errors.Is(err, ErrOtherDevpts) || errors.Is(err, unix.ENOENT) {
		return -1, problem.Advise(err, "mount devpts with ptmxmode=666 and make /dev/ptmx a link to pts/ptmx, or attach with --tcp")
	}
	if err != nil {
		return -1, err
	}
	return p.openPeer(master)
}

// usePath makes openSlave open p.path, in the devpts that is mounted there now. If the master was opened inside
// a devpts, usePath verifies that it is the same one. A master from the node /dev/ptmx does not reveal its devpts.
func (p *PTY) usePath(master int) (isVerified bool, err error) {
	var node, ptmx unix.Stat_t
	var ptmxSystem unix.Statfs_t
	if err := unix.Stat(p.path, &node); err != nil {
		return false, fmt.Errorf("stat %q: %w", p.path, err)
	}
	if err := unix.Fstat(master, &ptmx); err != nil {
		return false, fmt.Errorf("stat master: %w", err)
	}

	isInDevpts := unix.Fstatfs(master, &ptmxSystem) == nil && ptmxSystem.Type == unix.DEVPTS_SUPER_MAGIC
	if isInDevpts && ptmx.Dev != node.Dev {
		return false, fmt.Errorf("check %q: %w", p.path, ErrOtherDevpts)
	}

	p.opensByPath = true
	p.devpts = uint64(node.Dev) // 32 bits on some architectures
	return isInDevpts, nil
}

// probeDevpts checks that the link's ptmx creates its terminals in the devpts with this device number.
//
// One probe can mislead: an unrelated terminal may close in the same instant, or a process that reads /proc may
// delay our close. So several probes must agree.
func (l Link) probeDevpts(devpts uint64) error {
	const probes, needed = 5, 3

	matches := 0
	for range probes {
		isMatch, err := l.probeOnce(devpts)
		if err != nil {
			return err
		}
		if isMatch {
			matches++
		}
		if matches == needed {
			return nil
		}
	}
	return fmt.Errorf("check %q: %w", filepath.Dir(l.node(0)), ErrOtherDevpts)
}

// probeOnce opens a spare master, and reports whether closing it deletes the node of that number in devpts.
func (l Link) probeOnce(devpts uint64) (bool, error) {
	syscall.ForkLock.RLock() // a child process would keep the master open until its exec
	defer syscall.ForkLock.RUnlock()

	master, err := openPtmx(l.ptmx())
	if err != nil {
		return false, fmt.Errorf("open %s: %w", l.ptmx(), kernellimit.PTYs(err))
	}

	// O_PATH does not open the terminal. The descriptor refers to the same node even if the number is reused.
	var node int
	path, err := l.nodeOf(master)
	if err == nil {
		node, err = openInDevpts(devpts, path, unix.O_PATH|unix.O_CLOEXEC)
	}
	_ = unix.Close(master)
	if errors.Is(err, unix.ENOENT) {
		return false, nil
	}
	if err != nil {
		return false, fmt.Errorf("check %q: %w", path, err)
	}
	defer func() { _ = unix.Close(node) }()

	var info unix.Stat_t
	if err := unix.Fstat(node, &info); err != nil {
		return false, fmt.Errorf("stat %q: %w", path, err)
	}
	return info.Nlink == 0, nil
}

// openInDevpts opens path only if it is in the devpts with this device number. It holds the directory open, so
// that a devpts that is mounted between the check and the open has no effect.
func openInDevpts(devpts uint64, path string, flags int) (int, error) {
	dir, err := unix.Open(filepath.Dir(path), unix.O_PATH|unix.O_DIRECTORY|unix.O_CLOEXEC, 0)
	if err != nil {
		return -1, err
	}
	defer func() { _ = unix.Close(dir) }()

	var node unix.Stat_t
	if err := unix.Fstatat(dir, filepath.Base(path), &node, 0); err != nil {
		return -1, err
	}
	if uint64(node.Dev) != devpts {
		return -1, ErrOtherDevpts
	}
	return unix.Openat(dir, filepath.Base(path), flags, 0)
}
