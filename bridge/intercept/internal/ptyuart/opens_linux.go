package ptyuart

import (
	"path/filepath"
	"unsafe"

	"golang.org/x/sys/unix"

	"github.com/serialspan/serialspan/bridge/internal/kernel/kernellimit"
	"github.com/serialspan/serialspan/mesh/rawio"
)

// opens reports each open and close of a terminal, in order. It uses inotify, because POLLHUP on the
// master would miss a close that is immediately followed by an open.
//
// inotify merges an event with an identical one just before it. So opens also watches the terminal's
// directory. Each event is then reported by both watches, and no two consecutive events are identical.
type opens struct {
	file  *rawio.File
	watch int32 // the watch descriptor of the terminal itself
	buf   [1024]uint32
}

func watchOpens(node string) (*opens, error) {
	fd, err := unix.InotifyInit1(unix.IN_CLOEXEC)
	if err != nil {
		return nil, kernellimit.Instances(err)
	}
	const events = unix.IN_OPEN | unix.IN_CLOSE
	watch, err := unix.InotifyAddWatch(fd, node, events)
	if err == nil {
		_, err = unix.InotifyAddWatch(fd, filepath.Dir(node), events)
	}
	if err != nil {
		_ = unix.Close(fd)
		return nil, kernellimit.Watches(err)
	}
	file, err := rawio.NewFile(fd, "inotify")
	return &opens{file: file, watch: int32(watch)}, err
}

// changes returns +1 for each open and -1 for each close since the last call. An overflow of the event
// queue counts as an open, so that no program is cut off by mistake.
func (o *opens) changes() (all []int) {
	buf := unsafe.Slice((*byte)(unsafe.Pointer(&o.buf)), unsafe.Sizeof(o.buf))
	for {
		n := 0
		_ = o.file.Control(func(fd uintptr) { n, _ = rawio.Read(fd, buf) })
		if n <= 0 {
			return all
		}
		for rest := buf[:n]; len(rest) >= unix.SizeofInotifyEvent; {
			event := (*unix.InotifyEvent)(unsafe.Pointer(&rest[0]))
			rest = rest[unix.SizeofInotifyEvent+int(event.Len):]
			switch {
			case event.Mask&unix.IN_Q_OVERFLOW != 0, event.Wd == o.watch && event.Mask&unix.IN_OPEN != 0:
				all = append(all, +1)
			case event.Wd == o.watch && event.Mask&unix.IN_CLOSE != 0:
				all = append(all, -1)
			}
		}
	}
}
