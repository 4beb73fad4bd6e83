package pty_test

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/serialspan/serialspan/bridge/internal/kernel/pty"
	"github.com/serialspan/serialspan/tests/wait"
)

// instances counts the inotify instances of this process.
func instances(t *testing.T) (n int) {
	t.Helper()
	descriptors, err := filepath.Glob("/proc/self/fd/*")
	if err != nil {
		t.Fatal(err)
	}
	for _, d := range descriptors {
		if target, _ := os.Readlink(d); target == "anon_inode:inotify" {
			n++
		}
	}
	return n
}

// TestManyShareOneInstance checks that all PTYs share one inotify instance, since the default limit is 128 per
// user. Each PTY must get only its own events, and the instance must be closed with the last PTY.
func TestManyShareOneInstance(t *testing.T) {
	before := instances(t)
	readers := make([]*reader, 150)
	for i := range readers {
		readers[i] = open(t, pty.Config{})
	}
	if n := instances(t) - before; n != 1 {
		t.Errorf("%d inotify instances for %d PTYs, want 1", n, len(readers))
	}

	for i, r := range readers {
		if i%3 == 1 { // close every third terminal
			_ = r.pty.Close()
			wait.Receive(t, "the reader to end", r.done)
		}
	}

	for range 2 {
		for i, r := range readers {
			if i%3 == 1 {
				continue
			}
			f := r.openApp()
			write(t, f, []byte{byte(i)})
			r.wantBytes([]byte{byte(i)})
			_ = f.Close()
			r.want(pty.Closed)
		}
	}

	for _, r := range readers {
		_ = r.pty.Close()
		wait.Receive(t, "the reader to end", r.done)
	}
	if n := instances(t); n != before {
		t.Errorf("%d inotify instances are left", n-before)
	}

	again := open(t, pty.Config{})
	again.openApp()
}
