package owner

import (
	"errors"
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

// HistoryDir has the files of devices with keep_history: history/NAME.history in the state directory.
// The publisher decides what is in them, and state.AppendFile when they are written.
// It implements publish.HistoryFiles and state.AnyFile, and is safe for concurrent use.
type HistoryDir struct {
	path     string
	hasMoved atomic.Bool // see takeMoved

	writing  mesh.WriteLock          // guards the next three fields; taken before mu
	files    map[string]*historyFile // by device
	isListed bool                    // the files of the last process are known
	stale    map[string]error        // files to delete, by their names, with the last error

	mu            sync.Mutex // guards the copies for readers, as of the last completed write
	filesSnapshot map[string]*historyFile
	staleSnapshot map[string]error
}

// historyFile is the file of a device.
type historyFile struct {
	*state.AppendFile       // nil: it is not open yet
	readErr           error // why its content is not complete
}

// NewHistoryDir returns the histories of a state directory. It makes their directory with the first of them.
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
	_ = os.Mkdir(d.path, 0o700) // if it is missing, the first write fails
	config := state.AppendConfig{Path: filepath.Join(d.path, device+historySuffix), MaxSize: source.MaxSize, New: source.New, All: source.All}
	if _, isStale := d.stale[device+historySuffix]; isStale {
		each = func([]byte) {} // it has the bytes of another stick; the first write after its deletion makes it anew
	}
	f := &historyFile{}
	f.AppendFile, f.readErr = state.OpenAppendFile(config, each)
	if f.readErr != nil {
		f.Changed() // replaces it, so that the next start finds no damage
	}
	d.files[device] = f
	return f.AppendFile
}

// Retain implements publish.HistoryFiles. It touches the disk only when a file has to go or move.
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
	// Each file steps aside first, because two devices may swap their names. One that cannot is deleted.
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

// endWrite shows the changes to readers, and unlocks writing.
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
			all = append(all, problem.Newf(problem.StateNotWritten, object, "it will not survive a restart: %v; free up space or repair the disk", err))
		} else if err := files[device].readErr; err != nil {
			all = append(all, problem.Newf(problem.StateDamaged, object, "stored bytes are missing: %v; check the disk, and restart the agent to dismiss this", err))
		}
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, name := range slices.Sorted(maps.Keys(d.staleSnapshot)) {
		all = append(all, problem.Newf(problem.StateNotWritten, "state file "+historyDirName+"/"+name, "it is no longer needed, but it cannot be deleted: %v; repair the disk, or delete it by hand", d.staleSnapshot[name]))
	}
	return all
}
