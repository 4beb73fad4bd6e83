// Package state writes the agent's files in the state directory, and spares the flash below them. A File
// holds one value as JSON. An AppendFile holds a bounded sequence of records.
//
// The agent calls Retry of each file regularly, and Close when it stops. Both kinds write in the
// background, and Close waits for that. Reading a value or its problems never waits for a write.
package state

import (
	"encoding/json"
	"errors"
	"io/fs"
	"log/slog"
	"os"
	"reflect"
	"sync"
	"time"

	"github.com/serialspan/serialspan/mesh"
	"github.com/serialspan/serialspan/mesh/problem"
)

// The first writeBurst changes are written at once, and then one per writeGap. Others can
// cause changes, such as a stick that falls out every few seconds, and the flash of a small
// machine would wear out.
const (
	writeBurst = 20
	writeGap   = time.Minute
)

// File keeps one value in the state directory. It writes the file only when the value
// changes. If the disk is full or read-only, the node goes on, and File tries again
// later. mesh.StateFile keeps the second copy, and reports damage. It is safe for concurrent use.
type File[T any] struct {
	dir, name string
	loss      string // what happens after a restart if the file can't be written
	log       *slog.Logger
	file      *mesh.StateFile
	wasLost   bool

	writing sync.Mutex // held during a write; taken before mu

	mu           sync.Mutex // guards the fields below
	value        T
	dirty        bool // value is neither on disk nor being written
	isQueued     bool // a goroutine is waiting to write value
	isClosed     bool
	err          error     // of the last write
	bucketFullAt time.Time // when writeBurst changes may be written at once again
}

// AnyFile is a File with any type of value, or files that behave like one.
type AnyFile interface {
	Retry()
	Close()
	Problems() []problem.Problem
}

// Open reads the value, from the second copy if the file is damaged. If that fails too, it
// starts with the zero value and keeps the file as NAME.broken. loss says what happens after a
// restart if the file is lost.
func Open[T any](dir, name, loss string, log *slog.Logger) *File[T] {
	f := &File[T]{dir: dir, name: name, loss: loss, log: log}
	f.file = mesh.NewStateFile(dir, name, loss, func(content []byte) error { return json.Unmarshal(content, new(T)) })
	content, err := f.file.Read()
	if err == nil {
		err = json.Unmarshal(content, &f.value)
	}
	f.wasLost = err != nil && !errors.Is(err, fs.ErrNotExist)
	if f.wasLost {
		log.Warn("cannot read state file, keeping it as "+name+".broken: "+loss, "err", err)
	}
	return f
}

// maxPeek is the largest file that Peek reads, in bytes.
const maxPeek = 64 << 10

// Peek reads a small file of a state directory that this agent has not locked, so it repairs nothing. A file
// that it cannot find gives the zero value.
func Peek[T any](path string) (value T, isDamaged bool) {
	info, err := os.Stat(path)
	if err != nil {
		return value, false
	}
	if !info.Mode().IsRegular() || info.Size() > maxPeek {
		return value, true
	}
	content, err := os.ReadFile(path)
	if err == nil {
		err = json.Unmarshal(content, &value)
	}
	return value, err != nil
}

// WasLost reports whether Open has found a file that it could neither read nor restore.
func (f *File[T]) WasLost() bool { return f.wasLost }

// Get returns the value, which must not be changed.
func (f *File[T]) Get() T {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.value
}

// Set replaces the value by the one that change returns, if changed is true. It never waits for the disk.
func (f *File[T]) Set(change func(T) (value T, changed bool)) {
	f.mu.Lock()
	defer f.mu.Unlock()
	value, changed := change(f.value)
	if !changed {
		return
	}
	f.value = value
	f.dirty = true
	if !f.isQueued && f.isDue() {
		f.isQueued = true
		go f.writeIf(f.isDue)
	}
}

// Put replaces the value and writes it at once, since a person asked for it. It waits for the disk, but Get returns
// the new value meanwhile, and after a failure. The error says why the value isn't on disk.
func (f *File[T]) Put(value T) error {
	f.mu.Lock()
	if !reflect.DeepEqual(value, f.value) {
		f.value = value
		f.dirty = true
	}
	f.mu.Unlock()
	f.writeIf(f.isDirty)
	return f.lastError()
}

// isDirty reports whether the value needs a write. mu is held.
func (f *File[T]) isDirty() bool { return f.dirty }

// isPending is isDirty for an open file.
func (f *File[T]) isPending() bool { return f.dirty && !f.isClosed }

// isDue is isPending for a file that has not had too many writes lately.
func (f *File[T]) isDue() bool {
	return f.isPending() && time.Until(f.bucketFullAt) <= (writeBurst-1)*writeGap
}

// writeIf waits for the current write. Then it writes the newest value if isNeeded, which it calls with mu held.
func (f *File[T]) writeIf(isNeeded func() bool) {
	f.writing.Lock()
	defer f.writing.Unlock()
	f.mu.Lock()
	f.isQueued = false
	if !isNeeded() {
		f.mu.Unlock()
		return
	}
	f.dirty = false
	content, err := json.MarshalIndent(f.value, "", "  ")
	f.mu.Unlock()
	if err == nil {
		err = f.file.Write(append(content, '\n'))
	}
	f.endWrite(err)
}

// endWrite records the result of a write.
func (f *File[T]) endWrite(err error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if err != nil {
		f.dirty = true
	} else {
		if now := time.Now(); f.bucketFullAt.Before(now) {
			f.bucketFullAt = now
		}
		f.bucketFullAt = f.bucketFullAt.Add(writeGap)
	}
	if err != nil && f.err == nil {
		f.log.Warn("state directory is not writable: "+f.loss, "err", err)
	}
	f.err = err
}

func (f *File[T]) lastError() error {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.err
}

// Flush waits until the result of Set is written, however many writes there were lately. It is for commands that
// promise to have saved their change.
func (f *File[T]) Flush() { f.writeIf(f.isPending) }

// Retry writes what could not be written before. It waits for the disk.
func (f *File[T]) Retry() {
	f.writeIf(f.isDue)
	if f.lastError() == nil {
		f.file.Retry() // the second copy, or a file that is restored from it
	}
}

// Close writes the value if it is not on disk yet, and waits for the disk. After that, Set writes nothing.
func (f *File[T]) Close() {
	f.mu.Lock()
	f.isClosed = true
	f.mu.Unlock()
	f.writeIf(f.isDirty)
}

// Problems returns those for the status.
func (f *File[T]) Problems() []problem.Problem { return f.file.Diagnose() }

// Problem says why the value is not on disk, "" if it is.
func (f *File[T]) Problem() string {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.err == nil {
		return ""
	}
	return "state directory: after a restart " + f.loss + ": " + f.err.Error() + "; free up space or repair the disk"
}
