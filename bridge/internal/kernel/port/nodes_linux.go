//go:build !portable

package port

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"

	"golang.org/x/sys/unix"
)

// List returns the serial ports, each with the path of a node that has its device number. In a container,
// that node can have any name, even the kernel's name for a different port. If the kernel's name does not
// lead to a port, List searches /dev, /dev/serial and extraPaths. Without sysfs there are no ports.
func (h Host) List(extraPaths []string) ([]Candidate, error) {
	found, err := Discover(h.Sysfs)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}

	nodes := sync.OnceValue(func() map[string]string { return h.nodes(extraPaths) })
	var all []Candidate
	for _, c := range found {
		c.Path = filepath.Join(h.Dev, strings.TrimPrefix(c.Path, "/dev/"))
		info, statErr := os.Stat(c.Path)
		isMissing := errors.Is(statErr, fs.ErrNotExist)
		isTaken := statErr == nil && c.Number != "" && deviceNumber(info) != c.Number
		switch {
		case c.Skip != SkipNone && isTaken:
			continue // the port is unusable anyway, and must not hide the port whose node has this name
		case c.Skip != SkipNone, !isMissing && !isTaken:
		case nodes()[c.Number] != "":
			c.Path = nodes()[c.Number]
			c.IsRenamed = true
		case isTaken:
			c.Path = filepath.Join(h.Sysfs, "class", "tty", c.Name)
			c.Skip = SkipNoNode
		default:
			c.Skip = SkipNoNode
		}
		all = append(all, c)
	}
	return all, err
}

// nodes returns the first path found for each device number. It follows symbolic links only in
// extraPaths: those in /dev, such as stdin, can lead anywhere.
func (h Host) nodes(extraPaths []string) map[string]string {
	nodes := map[string]string{}
	add := func(paths []string, stat func(string) (fs.FileInfo, error)) {
		for _, path := range paths {
			info, _ := stat(path)
			if number := deviceNumber(info); number != "" && nodes[number] == "" {
				nodes[number] = path
			}
		}
	}
	for _, pattern := range []string{"*", "serial/*", "serial/*/*"} {
		paths, _ := filepath.Glob(filepath.Join(h.Dev, pattern))
		add(paths, os.Lstat)
	}
	add(extraPaths, os.Stat)
	return nodes
}

// At returns the port that the node at a path leads to, if there is one. It reads only the device
// numbers of other ports, so it does not wait while a driver probes another stick.
func (h Host) At(path string) []Candidate {
	name := ttyName(h.Sysfs, path, strings.ReplaceAll(strings.TrimPrefix(path, h.Dev+"/"), "/", "!"))
	found := candidates(filepath.Join(h.Sysfs, "class", "tty"), []string{name})
	for i := range found {
		found[i].Path = path
	}
	return found
}

// ttyName returns the name in sysfs of the tty that has the device number of the node at path.
// It tries guess first, and also returns it if no tty has that number.
func ttyName(sysfsRoot, path, guess string) string {
	class := filepath.Join(sysfsRoot, "class", "tty")
	info, _ := os.Stat(path)
	number := deviceNumber(info)
	hasNumber := func(name string) bool { return attribute(filepath.Join(class, name), "dev") == number }
	if number == "" || hasNumber(guess) {
		return guess
	}
	names, _ := namesIn(class)
	if at := slices.IndexFunc(names, hasNumber); at >= 0 {
		return names[at]
	}
	return guess
}

// The major numbers of ttyACM and ttyUSB, from the kernel's devices.txt.
const acmMajor, usbSerialMajor = "166", "188"

// IsStale reports whether path is the node of a USB tty that the kernel does not have. A container
// keeps such a node while its stick is unplugged.
func (h Host) IsStale(path string) bool {
	info, _ := os.Stat(path)
	number := deviceNumber(info)
	if major, _, _ := strings.Cut(number, ":"); major != acmMajor && major != usbSerialMajor {
		return false
	}
	byNumber := filepath.Join(h.Sysfs, "dev", "char")
	return exists(byNumber) && !exists(filepath.Join(byNumber, number))
}

// deviceNumber returns "MAJOR:MINOR" for a character device, and "" for any other file or nil.
func deviceNumber(info fs.FileInfo) string {
	if info == nil || info.Mode()&fs.ModeCharDevice == 0 {
		return ""
	}
	number := uint64(info.Sys().(*syscall.Stat_t).Rdev) // 32 bits on some architectures
	return fmt.Sprintf("%d:%d", unix.Major(number), unix.Minor(number))
}
