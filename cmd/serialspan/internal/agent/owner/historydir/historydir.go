// Package historydir has the files of devices with keep_history: history/NAME.history in the state
// directory. The publisher says what is in them, and package appendfile when they are written.
//
// It starts no goroutine of its own.
package historydir

import (
	"errors"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"

	"github.com/serialspan/serialspan/bridge/publish"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/agent/appendfile"
	"github.com/serialspan/serialspan/mesh/problem"
)

const (
	dirName = "history"
	suffix  = ".history"
)

// Dir implements publish.HistoryFiles and statefile.Keeper. It is safe for concurrent use.
type Dir struct {
	path string

	mu       sync.Mutex
	files    map[string]*file // by device
	isListed bool             // the files of the last process are known
	stale    map[string]error // files to delete, by their names, with the last error
}

// file is the file of a device.
type file struct {
	*appendfile.File       // nil: it is not open yet
	readErr          error // why its content is not complete
}

// New returns the histories of a state directory. It makes their directory with the first of them.
func New(stateDir string) *Dir {
	return &Dir{path: filepath.Join(stateDir, dirName), files: map[string]*file{}, stale: map[string]error{}}
}

// Open implements publish.HistoryFiles.
func (d *Dir) Open(device string, source publish.HistorySource, each func(batch []byte)) publish.HistoryFile {
	d.mu.Lock()
	defer d.mu.Unlock()
	if old := d.files[device]; old != nil && old.File != nil {
		old.Close()
	}
	_ = os.Mkdir(d.path, 0o700) // if it is missing, the first write fails
	config := appendfile.Config{Path: filepath.Join(d.path, device+suffix), MaxSize: source.MaxSize, New: source.New, All: source.All}
	if _, isStale := d.stale[device+suffix]; isStale {
		each = func([]byte) {} // it has the bytes of another stick; the first write after its deletion makes it anew
	}
	f := &file{}
	if f.File, f.readErr = appendfile.Open(config, each); f.readErr != nil {
		f.Changed() // replaces it, so that the next start finds no damage
	}
	d.files[device] = f
	return f.File
}

// Retain implements publish.HistoryFiles. It touches the disk only when a file has to go or move.
func (d *Dir) Retain(devices map[string]string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if !d.isListed {
		entries, err := os.ReadDir(d.path)
		d.isListed = err == nil || errors.Is(err, fs.ErrNotExist)
		for _, entry := range entries {
			device, ok := strings.CutSuffix(entry.Name(), suffix)
			if ok && d.files[device] == nil {
				d.files[device] = &file{}
			} else if strings.HasSuffix(entry.Name(), suffix+".new") { // left by a power cut
				d.stale[entry.Name()] = nil
			}
		}
		d.deleteLocked()
	}
	moves := map[string]string{}
	for device, f := range d.files {
		name, isKept := devices[device]
		if isKept && name == device {
			continue
		}
		_, isStale := d.stale[device+suffix]
		switch {
		case isKept && !isStale:
			moves[device] = name
			if f.File != nil {
				f.Close()
			}
		case f.File != nil:
			_ = f.Remove() // deleteLocked tries again, and keeps the error
		}
		delete(d.files, device)
		d.stale[device+suffix] = nil
	}
	// Each file steps aside first, because two devices may swap their names. One that cannot is deleted.
	for device, name := range moves {
		if replaced := d.files[name]; replaced != nil && replaced.File != nil {
			replaced.Close()
		}
		if os.Rename(filepath.Join(d.path, device+suffix), filepath.Join(d.path, name+suffix+".new")) != nil {
			delete(moves, device)
		}
	}
	d.deleteLocked()
	for _, name := range moves {
		if path := filepath.Join(d.path, name+suffix); os.Rename(path+".new", path) == nil {
			d.files[name] = &file{}
		} else {
			d.stale[name+suffix+".new"] = nil
		}
	}
}

func (d *Dir) deleteLocked() {
	for name := range d.stale {
		path := filepath.Join(d.path, name)
		d.stale[name] = os.Remove(path)
		if _, err := os.Lstat(path); errors.Is(err, fs.ErrNotExist) {
			delete(d.stale, name)
		}
	}
}

// open returns the open files, by device.
func (d *Dir) open() map[string]*file {
	d.mu.Lock()
	defer d.mu.Unlock()
	files := maps.Clone(d.files)
	maps.DeleteFunc(files, func(_ string, f *file) bool { return f.File == nil })
	return files
}

// Retry repeats the writes that have failed.
func (d *Dir) Retry() {
	for _, f := range d.open() {
		if f.Err() != nil {
			_ = os.Mkdir(d.path, 0o700) // the write reports what is wrong
			f.Retry()
		}
	}
}

// Close writes what is not on the disk yet.
func (d *Dir) Close() {
	for _, f := range d.open() {
		f.Close()
	}
}

// Problems returns the files that cannot be read, written or deleted.
func (d *Dir) Problems() (all []problem.Problem) {
	files := d.open()
	for _, device := range slices.Sorted(maps.Keys(files)) {
		object := "history of " + device
		if err := files[device].Err(); err != nil {
			all = append(all, problem.Newf(problem.StateNotWritten, object, "it will not survive a restart: %v; free or repair the disk", err))
		} else if err := files[device].readErr; err != nil {
			all = append(all, problem.Newf(problem.StateDamaged, object, "stored bytes are missing: %v; check the disk, and restart the agent to dismiss this", err))
		}
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, name := range slices.Sorted(maps.Keys(d.stale)) {
		all = append(all, problem.Newf(problem.StateNotWritten, "state file "+dirName+"/"+name, "no rule wants it, but it cannot be deleted: %v; repair the disk, or delete it by hand", d.stale[name]))
	}
	return all
}
