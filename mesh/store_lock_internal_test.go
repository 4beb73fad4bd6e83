package mesh

import (
	"errors"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/serialspan/serialspan/mesh/problem"
	"github.com/serialspan/serialspan/mesh/system"
)

// Another agent may have locked only the lock file, or only the directory. The two agents must exclude each other,
// whichever starts first.
func TestEitherLockExcludes(t *testing.T) {
	dir := t.TempDir()
	locks := map[string]int{filepath.Join(dir, "lock"): os.O_CREATE | os.O_RDWR}
	if runtime.GOOS != "windows" {
		locks[dir] = os.O_RDONLY
	}

	for path, flag := range locks {
		s, err := OpenStore(dir, "")
		if err != nil {
			t.Fatal(err)
		}
		if _, err := openLocked(path, flag); !errors.Is(err, system.ErrLocked) {
			t.Errorf("locking %s while the store is open = %v, want ErrLocked", path, err)
		}
		s.Close()

		held, err := openLocked(path, flag)
		if err != nil {
			t.Fatal(err)
		}
		if _, err := OpenStore(dir, ""); !errors.Is(err, ErrStoreInUse) {
			t.Errorf("OpenStore while %s is locked = %v, want ErrStoreInUse", path, err)
		}
		held.Close()
	}
}

func TestStuckWriteIsReported(t *testing.T) {
	f := NewStateFile(t.TempDir(), "file", "it is lost", nil)
	synctest.Test(t, func(t *testing.T) {
		f.writing.Lock()
		time.Sleep(19 * time.Second)
		if all := f.Diagnose(); len(all) > 0 {
			t.Errorf("after 19s, Diagnose = %v, want no problems", all)
		}
		time.Sleep(time.Second)
		if all := f.Diagnose(); len(all) != 1 || all[0].Code != problem.StateNotWritten || !strings.Contains(all[0].Cause, "including access") {
			t.Errorf("after 20s, Diagnose = %v, want one StateNotWritten that mentions access", all)
		}
		f.endWrite()
		if all := f.Diagnose(); len(all) > 0 {
			t.Errorf("after the write, Diagnose = %v, want no problems", all)
		}
	})
}
