package mesh

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"syscall"

	"github.com/serialspan/serialspan/mesh/problem"
	"github.com/serialspan/serialspan/mesh/system"
)

const lockFile = "lock"

// storeLock keeps other agents out of a state directory. A read-only disk may have no lockFile, and some systems cannot
// lock the directory itself. The disk can be remounted while an agent runs, so storeLock holds both locks.
type storeLock struct {
	file *os.File // nil if lockFile does not exist on a read-only disk
	dir  *os.File // nil if the system cannot lock a directory
}

func lockStore(dir string) (storeLock, error) {
	path := filepath.Join(dir, lockFile)
	file, err := openLocked(path, os.O_CREATE|os.O_RDONLY) // a file that is open for writing prevents "mount -o remount,ro"
	if err != nil && !errors.Is(err, system.ErrLocked) {
		file, err = openLocked(path, os.O_CREATE|os.O_RDWR) // NFS needs this for an exclusive lock; see flock(2)
	}
	lock := storeLock{file: file}
	if err == nil || errors.Is(err, syscall.EROFS) {
		lock.dir, err = openLocked(dir, os.O_RDONLY)
	}
	switch {
	case errors.Is(err, system.ErrLocked):
		_ = lock.release()
		return storeLock{}, problem.Advise(fmt.Errorf("lock state directory %q: %w", dir, ErrStoreInUse),
			"stop it, or give this agent a different node.state_dir")
	case lock == storeLock{}:
		return lock, fmt.Errorf("open state directory: %w", err)
	}
	return lock, nil
}

func openLocked(path string, flag int) (*os.File, error) {
	file, err := os.OpenFile(path, flag|syscall.O_NONBLOCK, 0o600) // a FIFO must not block
	if err != nil {
		return nil, err
	}
	if err := system.Lock(file); err != nil {
		file.Close()
		return nil, &os.PathError{Op: "lock", Path: path, Err: err}
	}
	return file, nil
}

func (l storeLock) release() (err error) {
	for _, f := range []*os.File{l.dir, l.file} {
		if f != nil {
			err = errors.Join(err, f.Close())
		}
	}
	return err
}
