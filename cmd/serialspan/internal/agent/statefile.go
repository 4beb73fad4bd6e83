package agent

import (
	"encoding/json"
	"errors"
	"io/fs"
	"log/slog"
	"reflect"
	"sync"
	"time"

	"github.com/serialspan/serialspan/mesh"
)

// The first writeBurst changes are written at once, and then one per writeGap. Others can
// cause changes, such as a stick that falls out every few seconds, and the flash of a small
// machine would wear out.
const (
	writeBurst = 20
	writeGap   = time.Minute
)

// stateFile keeps one value in the state directory. It writes the file only when the value
// changes. If the disk is full or read-only, the node goes on, and stateFile tries again
// later. mesh.StateFile keeps the second copy, and reports damage.
type stateFile[T any] struct {
	dir, name string
	loss      string // what happens after a restart if the file can't be written
	log       *slog.Logger
	file      *mesh.StateFile

	mu       sync.Mutex // guards the fields below
	value    T
	dirty    bool      // value is not on disk
	err      error     // of the last write
	refilled time.Time // when writeBurst changes may be written at once again
}

// keeper is a stateFile with any type of value, or meshFiles.
type keeper interface {
	retry()
	close()
	problems() []string
}

// meshFiles are the files of the mesh, as a keeper.
type meshFiles struct {
	mesh  *mesh.Mesh
	store *mesh.Store
}

func (f meshFiles) retry()             { f.mesh.SaveAgain() }
func (f meshFiles) close()             { f.mesh.SaveAgain() }
func (f meshFiles) problems() []string { return f.store.Problems() }

// stateFiles returns all state files of the agent.
func (a *Agent) stateFiles() []keeper {
	return []keeper{meshFiles{a.mesh, a.store}, a.copies.board, a.own, a.opened, a.choices, a.terminals, a.wanted.kept, a.offers.state, a.offers.identities}
}

// openState reads the value, from the second copy if the file is damaged. If that fails too, it
// starts with the zero value and keeps the file as NAME.broken.
func openState[T any](dir, name, loss string, log *slog.Logger) *stateFile[T] {
	f := &stateFile[T]{dir: dir, name: name, loss: loss, log: log}
	f.file = mesh.NewStateFile(dir, name, loss, func(content []byte) error { return json.Unmarshal(content, new(T)) })
	content, err := f.file.Read()
	if err == nil {
		err = json.Unmarshal(content, &f.value)
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		log.Warn("file of the state directory cannot be read, it is kept as "+name+".broken: "+loss, "err", err)
	}
	return f
}

// get returns the value, which must not be changed.
func (f *stateFile[T]) get() T {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.value
}

// set replaces the value by the one that change returns, if changed is true.
func (f *stateFile[T]) set(change func(T) (value T, changed bool)) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if value, changed := change(f.value); changed {
		f.value, f.dirty = value, true
		f.flush()
	}
}

// put replaces the value and writes it at once, since a person asked for it. The error says
// why it isn't on disk.
func (f *stateFile[T]) put(value T) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if !reflect.DeepEqual(value, f.value) || f.dirty {
		f.value = value
		f.write()
	}
	return f.err
}

// flush writes the value if it is dirty and there were not too many writes lately.
func (f *stateFile[T]) flush() {
	if f.dirty && time.Until(f.refilled) <= (writeBurst-1)*writeGap {
		f.write()
	}
}

func (f *stateFile[T]) write() {
	content, err := json.MarshalIndent(f.value, "", "  ")
	if err == nil {
		err = f.file.Write(append(content, '\n'))
	}
	if f.dirty = err != nil; err == nil {
		if now := time.Now(); f.refilled.Before(now) {
			f.refilled = now
		}
		f.refilled = f.refilled.Add(writeGap)
	}
	if err != nil && f.err == nil {
		f.log.Warn("state directory takes no writes: "+f.loss, "err", err)
	}
	f.err = err
}

// retry writes what could not be written before.
func (f *stateFile[T]) retry() {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.dirty {
		f.flush()
	} else {
		f.file.Retry() // the second copy, or a file that is restored from it
	}
}

// close writes the value if it is not on disk yet.
func (f *stateFile[T]) close() {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.dirty {
		f.write()
	}
}

// problems returns those for the status.
func (f *stateFile[T]) problems() []string { return f.file.Problems() }

// problem says why the value is not on disk, "" if it is.
func (f *stateFile[T]) problem() string {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.err == nil {
		return ""
	}
	return "state directory: after a restart " + f.loss + ": " + f.err.Error() + "; free or repair the disk"
}
