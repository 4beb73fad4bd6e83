package mesh

import (
	"bytes"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"sync"
	"syscall"

	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/mesh/problem"
)

// The files beside a state file NAME.
const (
	copySuffix    = ".copy"     // the second copy: copyHeader, then the content
	healedSuffix  = ".damaged"  // what NAME held before the second copy replaced it
	brokenSuffix  = ".broken"   // what NAME held when no second copy could replace it
	brokenSuffix2 = ".broken.2" // the same, if NAME.broken exists
)

// copyHeader is the first line of a second copy. It has the version of this format, and the
// SHA-256 of the content. It is a comment in an identity, so that cp can restore one.
const copyHeader = "# SerialSpan second copy 1 %x\n"

// maxStateFile is the largest state file that is read, in bytes.
const maxStateFile = 64 << 20

// StateFile is a file of the state directory with a second copy, NAME.copy. Each write goes to
// both. A damaged file is restored from the copy; a missing one never is, since a person may
// have removed it. A sound file counts, whatever the copy says.
//
// Version 0.1.0 writes only the first copy. But each of its starts changes the boot counter. So
// no second copy counts while the boot counter differs from its own second copy.
//
// It is safe for concurrent use. Diagnose and Problems never wait for a write.
type StateFile struct {
	dir, name string
	loss      string
	check     func([]byte) error

	// Only for the files of the mesh.
	isVital      bool // Read does not set it aside: without it, the node would become another
	isOfCluster  bool // check also fails for a sound file of another cluster
	ownerReports bool // the caller of Write reports its errors

	writing WriteLock // guards the next two fields; taken before mu
	unsaved []byte    // the content, while the file or its second copy lacks it
	fileStatus

	mu       sync.Mutex
	reported fileStatus // as of the last completed write
}

// fileStatus is what Diagnose reports about a StateFile.
type fileStatus struct {
	fileErr           error // of the last write
	copyErr           error
	notice            string // of damage that has left no file to show it, until the next write
	isBrokenFileValid bool   // NAME.broken is sound: only an older version could not read it
}

// NewStateFile returns the file with that name in a state directory, which need not exist. loss
// says for people what happens without its content, such as "the names of sticks may change".
// check returns an error for damaged content.
func NewStateFile(dir, name, loss string, check func(content []byte) error) *StateFile {
	return &StateFile{dir: dir, name: name, loss: loss, check: check}
}

func (f *StateFile) path(suffix string) string { return filepath.Join(f.dir, f.name+suffix) }

// Read returns the content, and brings file and second copy in line. Call it once, after OpenStore
// and before the first Write. The error wraps fs.ErrNotExist if there is no file. If the file is
// damaged and no second copy can replace it, Read renames it to NAME.broken, and returns what it
// could read together with the error.
func (f *StateFile) Read() ([]byte, error) {
	f.checkBrokenFile()
	f.writing.Lock()
	defer f.endWrite()
	content, second, err := f.inspect()
	switch {
	case errors.Is(err, fs.ErrNotExist):
		_ = os.Remove(f.path(copySuffix)) // if it stays, the next Write replaces it
		return nil, err
	case err == nil:
		f.save(content)
		return content, nil
	case second != nil:
		isNoted := identity.ReplaceFile(f.path(healedSuffix), content) == nil
		f.save(second)
		if !isNoted {
			f.notice = healedCause + "; check the disk"
		}
		return second, nil
	case !f.isVital:
		f.setAside(err)
	}
	return content, fmt.Errorf("read state %q: %w", f.path(""), err)
}

// inspect reads and checks the file, and changes nothing. second is the content of the second
// copy, if the file is damaged and that copy may replace it.
func (f *StateFile) inspect() (content, second []byte, err error) {
	content, err = readRegular(f.path(""))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil, err
	}
	second = readCopy(f.path(copySuffix))
	matchesCopy := err == nil && second != nil && bytes.Equal(content, second)
	if f.isOfCluster && matchesCopy {
		return content, nil, nil
	}
	if err == nil {
		if err = f.checkContent(content); err == nil {
			return content, nil, nil
		}
	}
	if second != nil && (areCopiesOutdated(f.dir) || f.checkContent(second) != nil) {
		second = nil
	}
	return content, second, err
}

func (f *StateFile) checkContent(content []byte) error {
	if len(content) == 0 {
		return errors.New("it is empty")
	}
	return f.check(content)
}

func (f *StateFile) checkBrokenFile() {
	f.writing.Lock()
	defer f.endWrite()
	content, err := readRegular(f.path(brokenSuffix))
	f.isBrokenFileValid = err == nil && f.checkContent(content) == nil
}

// setAside renames the damaged file, so that the next write does not destroy it.
func (f *StateFile) setAside(damage error) {
	to := f.path(brokenSuffix)
	if exists(to) {
		to = f.path(brokenSuffix2)
	} else {
		f.isBrokenFileValid = false
	}
	if info, err := os.Stat(f.path("")); err != nil || !info.Mode().IsRegular() || os.Rename(f.path(""), to) != nil {
		f.notice = fmt.Sprintf("it cannot be read, so %s: %v; check the disk", f.loss, damage)
	}
}

// Write replaces the content. After a power failure the file has the old or the new content, as a
// whole. The error says why the file does not have it; then Retry tries again.
func (f *StateFile) Write(content []byte) error {
	f.writing.Lock()
	defer f.endWrite()
	f.save(content)
	return f.fileErr
}

// Retry repeats the last write if the file or its second copy lacks it.
func (f *StateFile) Retry() {
	f.writing.Lock()
	defer f.endWrite()
	if f.unsaved != nil {
		f.save(f.unsaved)
	}
}

// save writes the second copy first, so that it is never older than the file.
func (f *StateFile) save(content []byte) {
	f.copyErr = replaceUnlessEqual(f.path(copySuffix), encodeCopy(content))
	if f.copyErr != nil {
		_ = os.Remove(f.path(copySuffix)) // this needs no free space, and may free enough for the file
	}
	f.fileErr = replaceUnlessEqual(f.path(""), content)
	f.unsaved = nil
	if f.copyErr != nil || f.fileErr != nil {
		f.unsaved = bytes.Clone(content)
	}
	if f.fileErr == nil {
		f.notice = ""
	}
}

// endWrite shows the result of a write to readers, and unlocks writing.
func (f *StateFile) endWrite() {
	defer f.writing.Unlock()
	f.mu.Lock()
	defer f.mu.Unlock()
	f.reported = f.fileStatus
}

func (f *StateFile) status() fileStatus {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.reported
}

func (f *StateFile) writeError() error { return f.status().fileErr }

// Problems returns those of Diagnose, each as "object: cause; next step".
func (f *StateFile) Problems() []string { return problem.Texts(f.Diagnose()) }

// Diagnose returns what a person should know. A notice of damage stays until a person removes the
// damaged file that it names.
func (f *StateFile) Diagnose() (all []problem.Problem) {
	all = f.writing.Diagnose()
	status := f.status()
	if status.notice != "" {
		all = append(all, problem.New(problem.StateDamaged, "state file "+f.name, status.notice))
	}
	for _, suffix := range []string{brokenSuffix, brokenSuffix2, healedSuffix} {
		isFalseAlarm := suffix == brokenSuffix && status.isBrokenFileValid
		if !exists(f.path(suffix)) || isFalseAlarm {
			continue
		}
		cause := "it was damaged and had no usable second copy, so " + f.loss
		if suffix == healedSuffix {
			cause = healedCause
		}
		all = append(all, problem.Problem{Code: problem.StateDamaged, Object: "state file " + f.name, Cause: cause, Next: "check the disk, then dismiss this notice by removing " + f.path(suffix)})
	}
	switch {
	case status.fileErr != nil && !f.ownerReports:
		all = append(all, problem.Newf(problem.StateNotWritten, "state directory", "after a restart %s: %v; free up space or repair the disk", f.loss, status.fileErr))
	case status.fileErr == nil && status.copyErr != nil:
		all = append(all, problem.Newf(problem.StateNotWritten, "state directory", "%s has no second copy: %v; free up space or repair the disk", f.name, status.copyErr))
	}
	return all
}

const healedCause = "it was damaged and has been restored from its second copy, so nothing was lost"

func encodeCopy(content []byte) []byte {
	return append(fmt.Appendf(nil, copyHeader, sha256.Sum256(content)), content...)
}

// decodeCopy returns the content of a second copy, nil if it is damaged or of another version.
func decodeCopy(data []byte) []byte {
	if _, content, _ := bytes.Cut(data, []byte("\n")); bytes.Equal(data, encodeCopy(content)) {
		return content
	}
	return nil
}

// readCopy returns the content of a second copy, nil if there is no sound one.
func readCopy(path string) []byte {
	data, _ := readRegular(path) // after an error the checksum decides
	return decodeCopy(data)
}

// readRegular reads a regular file of at most maxStateFile bytes.
func readRegular(path string) ([]byte, error) {
	file, err := os.OpenFile(path, os.O_RDONLY|syscall.O_NONBLOCK, 0) // a FIFO must not block
	if err != nil {
		return nil, err
	}
	defer file.Close()
	switch info, err := file.Stat(); {
	case err != nil:
		return nil, err
	case !info.Mode().IsRegular():
		return nil, errors.New("it is not a regular file")
	case info.Size() > maxStateFile:
		return nil, fmt.Errorf("it has %d bytes, want at most %d", info.Size(), maxStateFile)
	}
	return io.ReadAll(io.LimitReader(file, maxStateFile))
}

// replaceUnlessEqual spares the flash a write that changes nothing.
func replaceUnlessEqual(path string, data []byte) error {
	if have, err := readRegular(path); err == nil && bytes.Equal(have, data) {
		return nil
	}
	return identity.ReplaceFile(path, data)
}

func exists(path string) bool {
	_, err := os.Lstat(path)
	return err == nil
}
