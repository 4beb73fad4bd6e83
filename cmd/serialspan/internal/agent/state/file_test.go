package state

import (
	"log/slog"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"
)

// TestStateSparesTheDisk: a value changes ten times a second. It is written twenty times at once, then once
// a minute, and at the end.
func TestStateSparesTheDisk(t *testing.T) {
	dir := t.TempDir()
	synctest.Test(t, func(t *testing.T) {
		f := Open[int](dir, "value.json", "it is lost", slog.New(slog.DiscardHandler))
		writes := 0
		var before os.FileInfo
		look := func() {
			after, err := os.Stat(filepath.Join(dir, "value.json"))
			if err != nil {
				t.Fatal(err)
			}
			if before == nil || !os.SameFile(before, after) || !before.ModTime().Equal(after.ModTime()) {
				writes++
			}
			before = after
		}
		const minutes = 10
		for i := range minutes * 600 {
			f.Set(func(int) (int, bool) { return i + 1, true })
			look()
			time.Sleep(100 * time.Millisecond)
		}
		if writes < writeBurst || writes > writeBurst+minutes {
			t.Errorf("%d writes in %d minutes", writes, minutes)
		}
		f.Close()
		if have := Open[int](dir, "value.json", "", slog.New(slog.DiscardHandler)).Get(); have != minutes*600 {
			t.Errorf("kept %d", have)
		}
	})
}
