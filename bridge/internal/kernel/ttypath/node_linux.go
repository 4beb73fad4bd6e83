package ttypath

import "golang.org/x/sys/unix"

// The major numbers of PTY slaves, from the kernel's devices.txt.
const firstPTYMajor, lastPTYMajor = 136, 143

// nodeAt returns the character device at a path, or zero if there is none.
func nodeAt(path string) node {
	var stat unix.Stat_t
	if unix.Stat(path, &stat) != nil || stat.Mode&unix.S_IFMT != unix.S_IFCHR {
		return node{}
	}

	found := node{isDevice: true, number: uint64(stat.Rdev)} // 32 bits on some architectures
	if major := unix.Major(found.number); firstPTYMajor <= major && major <= lastPTYMajor {
		found.filesystem = uint64(stat.Dev)
	}
	return found
}
