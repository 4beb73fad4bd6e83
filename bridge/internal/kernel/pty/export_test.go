package pty

import (
	"os"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"
)

// MaxRecorders is the number of PTYs that can record the order of calls at the same time.
const MaxRecorders = maxRecorders

// HoldsSlave reports whether the terminal has its own slave open.
func (p *PTY) HoldsSlave() bool {
	is, _ := p.order.slave.state()
	return is
}

// Record restricts how an open PTY records the order of calls: "master" stops using the slave, and "nothing"
// disables recording. Call it between two Reads.
func (p *PTY) Record(what string) {
	s := &p.order.slave
	s.end()
	p.watch.catchUp()
	p.opens.forgetOwn()
	s.open = func(int) (int, error) { return -1, unix.EBUSY }
	if what == "nothing" {
		p.order.end()
	}
	s.begin(s.master, p.order.recorder)
}

// AwaitEvents waits until all pending inotify events have been delivered to the PTYs. Events arrive in order, so
// it opens a marker file and waits for that event.
func AwaitEvents(t *testing.T) {
	t.Helper()
	path := filepath.Join(t.TempDir(), "mark")
	if err := os.WriteFile(path, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	w, err := openWatch(path, ignoreEvents{})
	if err != nil {
		t.Fatal(err)
	}
	defer w.Close()
	if _, err = os.ReadFile(path); err == nil {
		err = w.await(nil)
	}
	if err != nil {
		t.Fatal(err)
	}
}

type ignoreEvents struct{}

func (ignoreEvents) handleWatchEvent(uint32) {}
func (ignoreEvents) settle() bool            { return false }

// DelayEvents runs f, and keeps inotify's events from all PTYs until it returns.
func DelayEvents(f func()) {
	inotify.mu.Lock()
	defer inotify.mu.Unlock()
	f()
}

// ParseProcess parses the contents of /proc/PID/stat.
func ParseProcess(stat []byte) (name string, parent int, ok bool) {
	p, ok := parseProcess(0, stat)
	return p.name, p.parent, ok
}

// RecordersInUse returns how many PTYs are recording the order of calls.
func RecordersInUse() int {
	instances.mu.Lock()
	defer instances.mu.Unlock()
	return instances.inUse
}
