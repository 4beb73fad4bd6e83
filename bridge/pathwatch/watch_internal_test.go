//go:build !portable

package pathwatch

import (
	"encoding/binary"
	"errors"
	"os"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"
)

// Writes to other files in the watched directories, such as a log next to the configuration file, must not
// generate inotify events.
func TestWritesToOtherFilesAreIgnored(t *testing.T) {
	dir := t.TempDir()
	in := func(name string) string { return filepath.Join(dir, name) }
	neighbour, err := os.Create(in("log"))
	if err := errors.Join(err, os.Mkdir(in("etc"), 0o700), os.WriteFile(in("etc/log"), nil, 0o600), os.WriteFile(in("etc/config"), nil, 0o600)); err != nil {
		t.Fatal(err)
	}
	defer neighbour.Close()

	for of, name := range map[Of]string{Existence: "existence", Contents: "contents"} {
		t.Run(name, func(t *testing.T) {
			fd, err := unix.InotifyInit1(unix.IN_NONBLOCK | unix.IN_CLOEXEC)
			if err != nil {
				t.Fatal(err)
			}
			defer unix.Close(fd)
			w := &watch{of: of, paths: []string{in("etc/config")}}
			if err := w.followOn(fd); err != nil {
				t.Fatal(err)
			}

			_, err = neighbour.WriteString("more\n")
			if err := errors.Join(err, os.WriteFile(in("etc/log"), []byte("more\n"), 0o600)); err != nil {
				t.Fatal(err)
			}
			if n := countWrites(t, fd); n != 0 {
				t.Errorf("got %d write events for other files, want 0", n)
			}

			if err := os.WriteFile(in("etc/config"), []byte("new"), 0o600); err != nil {
				t.Fatal(err)
			}
			if n := countWrites(t, fd); n > 0 != (of == Contents) {
				t.Errorf("got %d write events for the watched file, want some only with Contents", n)
			}
		})
	}
}

// countWrites counts the pending write events. It ignores other events, which unrelated programs may cause in parent
// directories.
func countWrites(t *testing.T, fd int) (n int) {
	t.Helper()
	buf := make([]byte, 64<<10)
	size, err := unix.Read(fd, buf)
	if err != nil && !errors.Is(err, unix.EAGAIN) {
		t.Fatal(err)
	}
	for buf = buf[:max(size, 0)]; len(buf) > 0; {
		if binary.NativeEndian.Uint32(buf[4:])&(unix.IN_MODIFY|unix.IN_CLOSE_WRITE) != 0 {
			n++
		}
		buf = buf[unix.SizeofInotifyEvent+int(binary.NativeEndian.Uint32(buf[12:])):]
	}
	return n
}
