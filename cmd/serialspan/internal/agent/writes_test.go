package agent_test

import (
	"encoding/binary"
	"strings"
	"testing"

	"golang.org/x/sys/unix"
)

// countWrites watches dir with inotify. The returned function reports how often each file was written and closed
// since the previous call. Temporary files are counted under their own names.
func countWrites(t *testing.T, dir string) func() map[string]int {
	fd, err := unix.InotifyInit1(unix.IN_NONBLOCK | unix.IN_CLOEXEC)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { unix.Close(fd) })

	// Also watch IN_OPEN, because inotify would otherwise merge consecutive identical IN_CLOSE_WRITE events.
	if _, err := unix.InotifyAddWatch(fd, dir, unix.IN_OPEN|unix.IN_CLOSE_WRITE); err != nil {
		t.Fatal(err)
	}

	return func() map[string]int {
		writes, buf := map[string]int{}, make([]byte, 64<<10)
		for n, _ := unix.Read(fd, buf); n > 0; n, _ = unix.Read(fd, buf) {
			for rest := buf[:n]; len(rest) > 0; {
				mask, end := binary.NativeEndian.Uint32(rest[4:]), unix.SizeofInotifyEvent+int(binary.NativeEndian.Uint32(rest[12:]))
				if mask&(unix.IN_CLOSE_WRITE|unix.IN_Q_OVERFLOW) != 0 {
					writes[strings.TrimRight(string(rest[unix.SizeofInotifyEvent:end]), "\x00")]++
				}
				rest = rest[end:]
			}
		}
		return writes
	}
}
