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

// These suffixes name the files that accompany a state file NAME.
const (
	copySuffix    = ".copy"     // the second copy: copyHeader, then the content
	healedSuffix  = ".damaged"  // the damaged content of NAME, after the second copy has replaced it
	brokenSuffix  = ".broken"   // the damaged content of NAME, if no second copy could replace it
	brokenSuffix2 = ".broken.2" // used instead of brokenSuffix if NAME.broken already exists
)

// copyHeader is the first line of a second copy. It contains the version of this format, and the SHA-256 of
// the content. In an identity file this line is a comment, so an operator can restore that file with cp.
const copyHeader = "# SerialSpan second copy 1 %x\n"

// maxStateFile is the largest state file that is read, in bytes.
const maxStateFile = 64 << 20

// StateFile is a file in the state directory that has a second copy, NAME.copy. Each write goes to both. A
// damaged file is restored from the copy. A missing file is never restored, because an operator may have
// deleted it on purpose. A valid file always takes precedence over the copy.
//
// Version 0.1.0 does not update the second copies, but it increments the boot counter at each start. So all
// second copies are ignored while the boot counter differs from its own second copy.
//
// A StateFile is safe for concurrent use. Diagnose and Problems never wait for a write.
type StateFile struct {
	dir, name string
	loss      string
	check     func([]byte) error

	// These flags are set only for the files of the mesh.
	isVital      bool // Read never renames this file, because the host would get a new identity
	isOfCluster  bool // check also fails for an undamaged file from a different cluster
	ownerReports bool // the caller of Write reports write errors, so Diagnose omits them

	writing WriteLock // guards the next two fields; lock it before mu
	unsaved []byte    // the content for Retry to write; nil if the file and its copy are up to date
	fileStatus

	mu       sync.Mutex
	reported fileStatus // a copy of fileStatus from the last completed write
}

// fileStatus is what Diagnose reports about a StateFile.
type fileStatus struct {
	fileErr           error // the error of the last write to the file
	copyErr           error
	notice            string // describes damage of which no file could be kept; cleared by the next write
	isBrokenFileValid bool   // NAME.broken is valid, so only an older version failed to read it
}

// NewStateFile returns the StateFile with the given name in dir. The file need not exist. loss tells an
// operator what happens if the content is lost, for example "the names of sticks may change". check returns
// an error for damaged content.
func NewStateFile(dir, name, loss string, check func(content []byte) error) *StateFile {
	return &StateFile{dir: dir, name: name, loss: loss, check: check}
}

func (f *StateFile) path(suffix string) string { return filepath.Join(f.dir, f.name+suffix) }

// Read returns the content, and makes the file and its second copy identical. Call it once, after OpenStore
// and before the first Write. The error wraps fs.ErrNotExist if there is no file. If the file is damaged and
// no second copy can replace it, Read renames it to NAME.broken, and returns the damaged content together
// with an error.
func (f *StateFile) Read() ([]byte, error) {
	f.checkBrokenFile()
	f.writing.Lock()
	defer f.endWrite()

	content, second, err := f.inspect()
	switch {
	case errors.Is(err, fs.ErrNotExist):
		_ = os.Remove(f.path(copySuffix)) // if this fails, the next Write replaces the copy
		return nil, err
	case err == nil:
		f.save(content)
		return content, nil
	case second != nil:
		isNoted := identity.ReplaceFile(f.path(healedSuffix), content) == nil
		f.save(second)
		if !isNoted {
			f.notice = healedCause
		}
		return second, nil
	case !f.isVital:
		f.setAside(err)
	}
	return content, fmt.Errorf("read state %q: %w", f.path(""), err)
}

// inspect reads and checks the file without changing anything. If the file is damaged and its second copy can
// replace it, second is the content of that copy.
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
		f.notice = fmt.Sprintf("it cannot be read, so %s: %v", f.loss, damage)
	}
}

// Write replaces the content atomically: after a power failure, the file has either the old or the new
// content. If Write returns an error, the file was not updated, and Retry tries again.
func (f *StateFile) Write(content []byte) error {
	f.writing.Lock()
	defer f.endWrite()
	f.save(content)
	return f.fileErr
}

// Retry repeats the last write if it failed for the file or for its second copy.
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
		_ = os.Remove(f.path(copySuffix)) // removing the outdated copy needs no free space, and may make room for the file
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

// endWrite publishes the result of a write to readers, and unlocks writing.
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

// Problems returns the result of Diagnose as text, each problem in the form "object: cause; next step".
func (f *StateFile) Problems() []string { return problem.Texts(f.Diagnose()) }

// Diagnose returns the problems to show to an operator. A notice of damage stays until the operator removes
// the damaged file that it names.
func (f *StateFile) Diagnose() (all []problem.Problem) {
	all = f.writing.Diagnose()
	status := f.status()
	if status.notice != "" {
		all = append(all, problem.Problem{
			Code:   problem.StateDamaged,
			Object: "state file " + f.name,
			Cause:  status.notice,
			Next:   "check the disk",
		})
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
		all = append(all, problem.Problem{
			Code:   problem.StateDamaged,
			Object: "state file " + f.name,
			Cause:  cause,
			Next:   "check the disk, then dismiss this notice by removing " + f.path(suffix),
		})
	}

	switch {
	case status.fileErr != nil && !f.ownerReports:
		all = append(all, problem.Problem{
			Code:   problem.StateNotWritten,
			Object: "state directory",
			Cause:  fmt.Sprintf("after a restart %s: %v", f.loss, status.fileErr),
			Next:   "free up space or repair the disk",
		})
	case status.fileErr == nil && status.copyErr != nil:
		all = append(all, problem.Problem{
			Code:   problem.StateNotWritten,
			Object: "state directory",
			Cause:  fmt.Sprintf("%s has no second copy: %v", f.name, status.copyErr),
			Next:   "free up space or repair the disk",
		})
	}
	return all
}

const healedCause = "it was damaged and has been restored from its second copy, so nothing was lost"

func encodeCopy(content []byte) []byte {
	return append(fmt.Appendf(nil, copyHeader, sha256.Sum256(content)), content...)
}

// decodeCopy returns the content of a second copy, or nil if the copy is damaged or has a different format
// version.
func decodeCopy(data []byte) []byte {
	if _, content, _ := bytes.Cut(data, []byte("\n")); bytes.Equal(data, encodeCopy(content)) {
		return content
	}
	return nil
}

// readCopy returns the content of a second copy, or nil if there is no valid copy.
func readCopy(path string) []byte {
	data, _ := readRegular(path) // after a read error, the checksum does not match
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

// replaceUnlessEqual replaces a file unless it already has the given content. That avoids wear on flash
// storage.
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
