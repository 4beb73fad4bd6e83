//go:build portable

package pathwatch_test

import (
	"os"
	"path/filepath"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/serialspan/serialspan/bridge/pathwatch"
)

func TestPolling(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		path := filepath.Join(t.TempDir(), "file")
		var existence, contents atomic.Int32
		go pathwatch.Watch(t.Context(), pathwatch.Existence, func() { existence.Add(1) }, path)
		go pathwatch.Watch(t.Context(), pathwatch.Contents, func() { contents.Add(1) }, path)

		for _, step := range []struct {
			what                string
			do                  func() error
			existence, contents int32
		}{
			{"the beginning", func() error { return nil }, 1, 1},
			{"nothing", func() error { return nil }, 0, 0},
			{"a new file", func() error { return os.WriteFile(path, nil, 0o600) }, 1, 1},
			{"a write", func() error { return os.WriteFile(path, []byte("x"), 0o600) }, 0, 1},
			{"another time", func() error { return os.Chtimes(path, time.Time{}, time.Unix(1e9, 0)) }, 0, 1},
			{"another mode", func() error { return os.Chmod(path, 0o400) }, 1, 1},
			{"a file beside it", func() error { return os.WriteFile(path+"2", nil, 0o400) }, 0, 0},
			{"another file", func() error { return os.Rename(path+"2", path) }, 1, 1},
			{"its removal", func() error { return os.Remove(path) }, 1, 1},
		} {
			if err := step.do(); err != nil {
				t.Fatal(err)
			}
			time.Sleep(time.Second)
			synctest.Wait()

			if e, c := existence.Swap(0), contents.Swap(0); e != step.existence || c != step.contents {
				t.Errorf("%s: %d reports of existence and %d of contents, want %d and %d", step.what, e, c, step.existence, step.contents)
			}
		}
	})
}
