package pty_test

import (
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"sync"
	"testing"

	"github.com/serialspan/serialspan/bridge/internal/kernel/pty"
)

func openFiles(t *testing.T) int {
	t.Helper()
	all, err := os.ReadDir("/proc/self/fd")
	if err != nil {
		t.Fatal(err)
	}
	return len(all)
}

// TestLinkedTerminalsHaveHighNumbers checks that PTYs with a symlink get high numbers. The kernel gives other
// programs the lowest free number, so a stale link will not point to their terminals.
func TestLinkedTerminalsHaveHighNumbers(t *testing.T) {
	open(t, pty.Config{}) // create the shared inotify descriptor before counting open files
	before, dir := openFiles(t), t.TempDir()

	all := make([]*pty.PTY, 8)
	var opening sync.WaitGroup
	for i := range all {
		opening.Go(func() {
			var err error
			if all[i], err = pty.Open(pty.Config{Link: pty.Link{Path: filepath.Join(dir, fmt.Sprint(i))}}); err != nil {
				t.Error(err)
			}
		})
	}
	opening.Wait()
	if t.Failed() {
		return
	}

	for _, p := range all {
		if number, _ := strconv.Atoi(filepath.Base(p.Node())); number < 128 {
			t.Errorf("%s points to %s, want a number of at least 128", p.Path(), p.Node())
		}
		_ = p.Close()
	}
	if left := openFiles(t) - before; left > 0 {
		t.Errorf("%d file descriptors leaked", left)
	}
}

func BenchmarkOpenWithLink(b *testing.B) {
	dir := b.TempDir()
	for i := 0; b.Loop(); i++ {
		p, err := pty.Open(pty.Config{Link: pty.Link{Path: filepath.Join(dir, fmt.Sprint(i))}})
		if err != nil {
			b.Fatal(err)
		}
		_ = p.Close()
	}
}
