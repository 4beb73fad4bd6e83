package state

import (
	"log/slog"
	"os"
	"path/filepath"
	"runtime"
	"testing"
	"testing/synctest"
	"time"
)

// Writes are rate-limited. A value that changes ten times a second is written in an initial burst of 20, then once
// a minute, and finally on Close.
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
			synctest.Wait()
			look()
			time.Sleep(100 * time.Millisecond)
		}
		if writes < writeBurst || writes > writeBurst+minutes {
			t.Errorf("%d writes in %d minutes, want %d to %d", writes, minutes, writeBurst, writeBurst+minutes)
		}

		f.Close()
		if have := Open[int](dir, "value.json", "", slog.New(slog.DiscardHandler)).Get(); have != minutes*600 {
			t.Errorf("the stored value is %d, want %d", have, minutes*600)
		}
	})
}

// A write in progress blocks neither Set nor any reader. Close then stores the newest value.
func TestOnlyPutWaitsForAWrite(t *testing.T) {
	dir, log := t.TempDir(), slog.New(slog.DiscardHandler)
	f := Open[int](dir, "value.json", "it is lost", log)
	f.writing.Lock()
	put := make(chan error, 1)
	go func() { put <- f.Put(1) }()
	for f.Get() != 1 {
		runtime.Gosched()
	}

	for range 1000 {
		f.Set(func(n int) (int, bool) { return n + 1, true })
	}
	if len(put) > 0 || f.Problem() != "" || runtime.NumGoroutine() > 100 {
		t.Errorf("got %d finished Puts, problem %q and %d goroutines; want 0, none and at most 100", len(put), f.Problem(), runtime.NumGoroutine())
	}

	f.writing.Unlock()
	f.Close()
	if have, err := Open[int](dir, "value.json", "", log).Get(), <-put; have != 1001 || err != nil {
		t.Errorf("the stored value is %d and Put returned %v, want 1001 and nil", have, err)
	}
}

// Commands rely on Flush, so it must write even when the rate limit has been reached.
func TestFlushIgnoresTheWriteLimit(t *testing.T) {
	dir := t.TempDir()
	f := Open[int](dir, "value.json", "it is lost", slog.New(slog.DiscardHandler))
	defer f.Close()
	f.bucketFullAt = time.Now().Add(writeBurst * writeGap)
	f.Set(func(int) (int, bool) { return 7, true })
	f.Retry()
	if have, _ := Peek[int](filepath.Join(dir, "value.json")); have != 0 {
		t.Errorf("Retry has written %d in spite of the limit", have)
	}
	f.Flush()
	if have, _ := Peek[int](filepath.Join(dir, "value.json")); have != 7 {
		t.Errorf("the file has %d after Flush, want 7", have)
	}
}
