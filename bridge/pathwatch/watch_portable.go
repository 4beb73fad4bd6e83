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

// pollInterval is the interval at which Watch checks the paths.
const pollInterval = 500 * time.Millisecond

// Watch calls changed once it has started watching, and again whenever the file at one of the absolute
// paths may have changed. The paths need not exist. Watch returns nil when ctx is done.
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

// statAll returns the FileInfo for each path, with nil for a path at which there is no file.
func statAll(paths []string) []fs.FileInfo {
	files := make([]fs.FileInfo, len(paths))
	for i, path := range paths {
		if info, err := os.Stat(path); err == nil {
			os.SameFile(info, info) // makes Windows load the file's ID now; it would otherwise do so later, by path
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
