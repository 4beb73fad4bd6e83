package handover

import (
	"log/slog"
	"net"
	"os"
	"slices"
	"testing"

	"golang.org/x/sys/unix"
)

// FuzzReceive checks that receive neither leaks file descriptors nor closes unrelated ones, whatever packets it
// gets.
func FuzzReceive(f *testing.F) {
	f.Add([]byte("pty-1"), uint8(2), []byte("."), uint8(1))
	f.Add([]byte("pty-1"), uint8(maxFiles+1), []byte{}, uint8(0))
	f.Add(make([]byte, maxName+1), uint8(1), []byte("."), uint8(0))
	null, err := os.Open(os.DevNull)
	if err != nil {
		f.Fatal(err)
	}
	defer null.Close()

	f.Fuzz(func(t *testing.T, name []byte, files uint8, another []byte, more uint8) {
		before := open(t)
		from, to := pair(t)
		for _, packet := range []struct {
			text  []byte
			files uint8
		}{{name, files}, {another, more}} {
			// Skip packets that the kernel refuses.
			_, _, _ = to.WriteMsgUnix(packet.text, unix.UnixRights(slices.Repeat([]int{int(null.Fd())}, int(packet.files))...), nil)
		}
		_ = to.Close()

		s := &Store{log: slog.New(slog.DiscardHandler), files: map[string][]int{}, available: map[string]bool{}}
		if err := s.receive(t.Context(), from); err == nil || s.socket != nil {
			t.Errorf("receive = %v with socket %v, want an error and no socket for an incomplete handover", err, s.socket)
		}
		for _, fds := range s.files {
			if len(fds) == 0 || len(fds) > 2*maxFiles {
				t.Errorf("got %d files for one name, want 1 to %d", len(fds), 2*maxFiles)
			}
		}

		s.close()
		if now := open(t); now != before {
			t.Errorf("%d descriptors are open, want %d as before", now, before)
		}
	})
}

// pair returns the two ends of a connection.
func pair(t *testing.T) (a, b *net.UnixConn) {
	t.Helper()
	fds, err := unix.Socketpair(unix.AF_UNIX, unix.SOCK_SEQPACKET|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		t.Fatal(err)
	}
	var ends [2]*net.UnixConn
	for i, fd := range fds {
		file := os.NewFile(uintptr(fd), "pair")
		conn, err := net.FileConn(file)
		_ = file.Close()
		if err != nil {
			t.Fatal(err)
		}
		ends[i] = conn.(*net.UnixConn)
	}
	return ends[0], ends[1]
}

// open counts the open descriptors of this process.
func open(t *testing.T) int {
	t.Helper()
	all, err := os.ReadDir("/proc/self/fd")
	if err != nil {
		t.Fatal(err)
	}
	return len(all)
}
