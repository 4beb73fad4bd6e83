//go:build !linux || portable

package pathwatch

import (
	"context"
	"io/fs"
	"os"
	"slices"
	"time"

	"github.com/serialspan/serialspan/bridge/internal/chans"
)

// pollInterval is the time between two looks at the paths.
const pollInterval = 500 * time.Millisecond

// Watch calls changed when it has begun to watch, and then each time that the file at one of the
// absolute paths may have changed. The paths need not exist. It returns nil when ctx is done.
func Watch(ctx context.Context, of Of, changed func(), paths ...string) error {
	ticker := time.NewTicker(pollInterval)
	defer ticker.Stop()
	seen := statAll(paths)
	changed()
	for chans.Wait(ctx, ticker.C) {
		before := seen
		seen = statAll(paths)
		if !slices.EqualFunc(before, seen, of.isSame) {
			changed()
		}
	}
	return nil
}

// statAll returns the file at each path; nil where there is none.
func statAll(paths []string) []fs.FileInfo {
	files := make([]fs.FileInfo, len(paths))
	for i, path := range paths {
		if info, err := os.Stat(path); err == nil {
			os.SameFile(info, info) // Windows reads the file's ID only now, by its path
			files[i] = info
		}
	}
	return files
}

func (of Of) isSame(a, b fs.FileInfo) bool {
	if a == nil || b == nil {
		return a == b
	}
	if !os.SameFile(a, b) || a.Mode() != b.Mode() {
		return false
	}
	if of == Existence {
		return true
	}
	return a.Size() == b.Size() && a.ModTime().Equal(b.ModTime())
}
