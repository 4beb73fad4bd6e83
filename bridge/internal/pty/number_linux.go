package pty

import (
	"hash/crc32"
	"sync"
	"sync/atomic"

	"golang.org/x/sys/unix"
)

// A link stays when its process is killed, and the kernel then gives the terminal's number to
// others: each new terminal gets the lowest free number. So a terminal with a link takes a high
// number, which other programs get only if that many terminals are open at once. The number
// depends on the link's path. So the next process takes the same one for the same link, and
// most likely not that of another link.
const (
	firstHighNumber = 128
	highNumbers     = 128
	// minOpenFiles is the limit of open files below which a process can't spare the descriptors.
	minOpenFiles = 1024
)

// wantedNumber returns the lowest number that the link's terminal should have.
func (l Link) wantedNumber() int {
	if l.Path == "" || l.Devpts != "" || !canSpareDescriptors() {
		return 0 // in a devpts of its own, no other program makes terminals
	}
	return firstHighNumber + int(crc32.ChecksumIEEE([]byte(l.Path))%highNumbers)
}

// canSpareDescriptors reports whether this process may open at least minOpenFiles files.
func canSpareDescriptors() bool {
	var files unix.Rlimit
	return unix.Getrlimit(unix.RLIMIT_NOFILE, &files) == nil && files.Cur >= minOpenFiles
}

// spares are the masters in /dev/pts that keep the low numbers busy while terminals are being made.
// Their slaves stay locked. Terminals that are made at the same time share them.
var spares masterPool

type masterPool struct {
	users atomic.Int32 // calls of take; the last one closes the rest

	mu       sync.Mutex
	byNumber map[int]int
}

func openPtmx(path string) (int, error) {
	return unix.Open(path, unix.O_RDWR|unix.O_NOCTTY|unix.O_CLOEXEC|unix.O_NONBLOCK, 0)
}

// acquire returns a new master with the first free number from wanted on. If the system allows no
// more terminals, it returns the one with the highest number that it got.
func (m *masterPool) acquire(ptmx string, wanted int) (fd int, err error) {
	m.users.Add(1)
	m.mu.Lock()
	defer m.mu.Unlock()
	best := m.nearest(wanted)
	for best < wanted {
		var number int
		if number, err = m.add(ptmx); err != nil {
			break
		}
		best = max(best, number)
	}
	if best >= 0 {
		fd, err = m.byNumber[best], nil
		delete(m.byNumber, best)
	}
	if m.users.Add(-1) == 0 {
		for _, spare := range m.byNumber {
			_ = unix.Close(spare)
		}
		m.byNumber = nil
	}
	return fd, err
}

// nearest returns the lowest number from wanted on, else the highest one, else -1. mu is held.
func (m *masterPool) nearest(wanted int) int {
	best := -1
	for number := range m.byNumber {
		improvesFromBelow := best < wanted && number > best
		improvesFromAbove := number >= wanted && number < best
		if improvesFromBelow || improvesFromAbove {
			best = number
		}
	}
	return best
}

// add opens one more master. mu is held.
func (m *masterPool) add(ptmx string) (number int, err error) {
	fd, err := openPtmx(ptmx)
	if err != nil {
		return 0, err
	}
	if number, err = unix.IoctlGetInt(fd, unix.TIOCGPTN); err != nil {
		_ = unix.Close(fd)
		return 0, err
	}
	if m.byNumber == nil {
		m.byNumber = map[int]int{}
	}
	m.byNumber[number] = fd
	return number, nil
}
