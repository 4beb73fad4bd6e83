// Package state writes the agent's files in the state directory, and spares the flash below them. A File
// holds one value as JSON. An AppendFile holds a bounded sequence of records.
//
// The agent calls Retry of each file regularly, and Close when it stops. Only an AppendFile has a goroutine.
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

	mu       sync.Mutex // guards the fields below
	value    T
	dirty    bool      // value is not on disk
	err      error     // of the last write
	refilled time.Time // when writeBurst changes may be written at once again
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

// Set replaces the value by the one that change returns, if changed is true.
func (f *File[T]) Set(change func(T) (value T, changed bool)) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if value, changed := change(f.value); changed {
		f.value, f.dirty = value, true
		f.flush()
	}
}

// Put replaces the value and writes it at once, since a person asked for it. The error says
// why it isn't on disk.
func (f *File[T]) Put(value T) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if !reflect.DeepEqual(value, f.value) || f.dirty {
		f.value = value
		f.write()
	}
	return f.err
}

// flush writes the value if it is dirty and there were not too many writes lately.
func (f *File[T]) flush() {
	if f.dirty && time.Until(f.refilled) <= (writeBurst-1)*writeGap {
		f.write()
	}
}

func (f *File[T]) write() {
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
		f.log.Warn("state directory is not writable: "+f.loss, "err", err)
	}
	f.err = err
}

// Retry writes what could not be written before.
func (f *File[T]) Retry() {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.dirty {
		f.flush()
	} else {
		f.file.Retry() // the second copy, or a file that is restored from it
	}
}

// Close writes the value if it is not on disk yet.
func (f *File[T]) Close() {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.dirty {
		f.write()
	}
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
