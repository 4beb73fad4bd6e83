package owner

import (
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/serialspan/serialspan/bridge/publish"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/agent/state"
	"github.com/serialspan/serialspan/mesh"
	"github.com/serialspan/serialspan/mesh/problem"
	"github.com/serialspan/serialspan/mesh/system"
)

const (
	historyDirName = "history"
	historySuffix  = ".history"
)

// HistoryDir manages the files of devices with keep_history: history/NAME.history in the state
// directory. The publisher decides what the files contain, and state.AppendFile decides when they are
// written. HistoryDir implements publish.HistoryFiles and state.AnyFile, and is safe for concurrent use.
type HistoryDir struct {
	path     string
	hasMoved atomic.Bool // see consumeMoved

	writing  mesh.WriteLock          // guards the next three fields; locked before mu
	files    map[string]*historyFile // by device
	isListed bool                    // Retain has listed the files that the previous process left
	stale    map[string]error        // files to delete, by file name, with the error of the last attempt

	mu            sync.Mutex // guards the snapshots, which show readers the state after the last completed write
	filesSnapshot map[string]*historyFile
	staleSnapshot map[string]error
}

// historyFile is the file of a device.
type historyFile struct {
	*state.AppendFile       // nil until the file is opened
	readErr           error // the error that prevented reading the whole file, or nil
}

// NewHistoryDir returns the histories of a state directory. Their subdirectory is created when the first
// history is opened.
func NewHistoryDir(stateDir string) *HistoryDir {
	return &HistoryDir{path: filepath.Join(stateDir, historyDirName), files: map[string]*historyFile{}, stale: map[string]error{}}
}

// Open implements publish.HistoryFiles.
func (d *HistoryDir) Open(device string, source publish.HistorySource, each func(batch []byte)) publish.HistoryFile {
	d.writing.Lock()
	defer d.endWrite()
	if old := d.files[device]; old != nil && old.AppendFile != nil {
		old.Close()
	}
	_ = os.Mkdir(d.path, 0o700) // if this fails, the first write reports the error
	config := state.AppendConfig{Path: filepath.Join(d.path, device+historySuffix), MaxSize: source.MaxSize, New: source.New, All: source.All}
	if _, isStale := d.stale[device+historySuffix]; isStale {
		each = func([]byte) {} // the file holds another stick's data; the first write after its deletion creates it again
	}
	f := &historyFile{}
	f.AppendFile, f.readErr = state.OpenAppendFile(config, each)
	if f.readErr != nil {
		f.Changed() // rewrite the file, so that the next start finds no damage
	}
	d.files[device] = f
	return f.AppendFile
}

// Retain implements publish.HistoryFiles. After the first listing, it accesses the disk only when a file
// has to be deleted or renamed.
func (d *HistoryDir) Retain(devices map[string]string) {
	d.writing.Lock()
	defer d.endWrite()

	if !d.isListed {
		entries, err := os.ReadDir(d.path)
		d.isListed = err == nil || errors.Is(err, fs.ErrNotExist)
		for _, entry := range entries {
			device, ok := strings.CutSuffix(entry.Name(), historySuffix)
			if ok && d.files[device] == nil {
				d.files[device] = &historyFile{}
			} else if strings.HasSuffix(entry.Name(), historySuffix+".new") { // left by a power cut
				d.stale[entry.Name()] = nil
			}
		}
		d.deleteLocked()
	}

	moves := map[string]string{}
	hasMoved := false
	for device, f := range d.files {
		name, isKept := devices[device]
		if isKept && name == device {
			continue
		}

		hasMoved = true
		_, isStale := d.stale[device+historySuffix]
		switch {
		case isKept && !isStale:
			moves[device] = name
			if f.AppendFile != nil {
				f.Close()
			}
		case f.AppendFile != nil:
			_ = f.Remove() // deleteLocked tries again, and keeps the error
		}
		delete(d.files, device)
		d.stale[device+historySuffix] = nil
	}

	// Rename each file to a temporary name first, because two devices may swap their names. A file that
	// cannot be renamed is deleted.
	for device, name := range moves {
		if replaced := d.files[name]; replaced != nil && replaced.AppendFile != nil {
			replaced.Close()
		}
		if os.Rename(filepath.Join(d.path, device+historySuffix), filepath.Join(d.path, name+historySuffix+".new")) != nil {
			delete(moves, device)
		}
	}

	d.deleteLocked()
	for _, name := range moves {
		if path := filepath.Join(d.path, name+historySuffix); os.Rename(path+".new", path) == nil {
			d.files[name] = &historyFile{}
		} else {
			d.stale[name+historySuffix+".new"] = nil
		}
	}

	if hasMoved {
		_ = system.SyncDir(d.path) // before the new names are saved; if the disk has failed, that write reports it
		d.hasMoved.Store(true)
	}
}

// consumeMoved reports whether Retain has renamed or deleted a file since the last call.
func (d *HistoryDir) consumeMoved() bool { return d.hasMoved.Swap(false) }

func (d *HistoryDir) deleteLocked() {
	for name := range d.stale {
		path := filepath.Join(d.path, name)
		d.stale[name] = os.Remove(path)
		if _, err := os.Lstat(path); errors.Is(err, fs.ErrNotExist) {
			delete(d.stale, name)
		}
	}
}

// endWrite updates the snapshots for readers, and unlocks d.writing.
func (d *HistoryDir) endWrite() {
	defer d.writing.Unlock()
	d.mu.Lock()
	defer d.mu.Unlock()
	d.filesSnapshot = maps.Clone(d.files)
	d.staleSnapshot = maps.Clone(d.stale)
}

// open returns the open files, by device.
func (d *HistoryDir) open() map[string]*historyFile {
	d.mu.Lock()
	defer d.mu.Unlock()
	files := maps.Clone(d.filesSnapshot)
	maps.DeleteFunc(files, func(_ string, f *historyFile) bool { return f.AppendFile == nil })
	return files
}

// Retry repeats the writes that have failed.
func (d *HistoryDir) Retry() {
	for _, f := range d.open() {
		if f.Err() != nil {
			_ = os.Mkdir(d.path, 0o700) // the write reports what is wrong
			f.Retry()
		}
	}
}

// Close writes what is not on the disk yet.
func (d *HistoryDir) Close() {
	for _, f := range d.open() {
		f.Close()
	}
}

// Problems returns the files that cannot be read, written or deleted.
func (d *HistoryDir) Problems() (all []problem.Problem) {
	all = d.writing.Diagnose()
	files := d.open()
	for _, device := range slices.Sorted(maps.Keys(files)) {
		all = append(all, files[device].Stuck()...)
		object := "history of " + device
		if err := files[device].Err(); err != nil {
			all = append(all, problem.Problem{
				Code:   problem.StateNotWritten,
				Object: object,
				Cause:  fmt.Sprintf("it will not survive a restart: %v", err),
				Next:   "free up space or repair the disk",
			})
		} else if err := files[device].readErr; err != nil {
			all = append(all, problem.Problem{
				Code:   problem.StateDamaged,
				Object: object,
				Cause:  fmt.Sprintf("stored bytes are missing: %v", err),
				Next:   "check the disk, and restart the agent to dismiss this",
			})
		}
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, name := range slices.Sorted(maps.Keys(d.staleSnapshot)) {
		all = append(all, problem.Problem{
			Code:   problem.StateNotWritten,
			Object: "state file " + historyDirName + "/" + name,
			Cause:  fmt.Sprintf("it is no longer needed, but it cannot be deleted: %v", d.staleSnapshot[name]),
			Next:   "repair the disk, or delete it by hand",
		})
	}
	return all
}
