package pty

import (
	"hash/crc32"
	"sync"
	"sync/atomic"

	"golang.org/x/sys/unix"
)

// When a process is killed, its link remains, and the kernel may give the terminal's number to another
// program: each new terminal gets the lowest free number. So a terminal with a link uses a high number,
// which other programs get only if that many terminals are open at the same time. The number is derived
// from the link's path. So the next process picks the same number for the same link, and most likely not
// the number of another link.
const (
	firstHighNumber = 128
	highNumbers     = 128
	// minOpenFiles is the lowest open file limit at which a process uses high numbers. Reaching a high
	// number temporarily needs a descriptor for each lower one.
	minOpenFiles = 1024
)

// wantedNumber returns the lowest number that the link's terminal should have, or 0 if any number will do.
func (l Link) wantedNumber() int {
	if l.Path == "" || l.Devpts != "" || !canSpareDescriptors() {
		// In a private devpts any number is safe, because no other program creates terminals there.
		return 0
	}
	return firstHighNumber + int(crc32.ChecksumIEEE([]byte(l.Path))%highNumbers)
}

// canSpareDescriptors reports whether this process may open at least minOpenFiles files.
func canSpareDescriptors() bool {
	var files unix.Rlimit
	return unix.Getrlimit(unix.RLIMIT_NOFILE, &files) == nil && files.Cur >= minOpenFiles
}

// spares holds extra masters in /dev/pts, which occupy the low numbers while terminals are being
// created. Their slaves stay locked. Terminals that are created at the same time share the spares.
var spares masterPool

type masterPool struct {
	users atomic.Int32 // the number of running acquire calls; the last one closes the unused masters

	mu       sync.Mutex
	byNumber map[int]int
}

func openPtmx(path string) (int, error) {
	return unix.Open(path, unix.O_RDWR|unix.O_NOCTTY|unix.O_CLOEXEC|unix.O_NONBLOCK, 0)
}

// acquire returns a new master with the lowest free number that is at least wanted. If the system runs
// out of terminals first, it returns the master with the highest number that it could open.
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

// nearest returns the lowest number in the pool that is at least wanted. If there is none, it returns
// the highest number, or -1 if the pool is empty. The caller holds mu.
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

// add opens one more master and returns its number. The caller holds mu.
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
