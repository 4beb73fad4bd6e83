package profile

import "golang.org/x/sys/unix"

// The major numbers of PTY slaves, from the kernel's devices.txt. Each devpts counts from 0.
const firstPTYMajor, lastPTYMajor = 136, 143

// isSameNode reports whether two paths lead to the same character device. They may be separate device
// nodes, as in a container.
func isSameNode(a, b string) bool {
	isCharDevice := func(path string, stat *unix.Stat_t) bool {
		return unix.Stat(path, stat) == nil && stat.Mode&unix.S_IFMT == unix.S_IFCHR
	}
	var one, two unix.Stat_t
	if !isCharDevice(a, &one) || !isCharDevice(b, &two) || one.Rdev != two.Rdev {
		return false
	}
	major := unix.Major(uint64(one.Rdev)) // 32 bits on some architectures
	return major < firstPTYMajor || major > lastPTYMajor || one.Dev == two.Dev
}
