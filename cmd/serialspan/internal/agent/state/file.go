// Package state writes the agent's files in the state directory, and limits flash wear. A File holds one
// value as JSON. An AppendFile holds a bounded sequence of records.
//
// The agent calls each file's Retry regularly, and its Close when the agent stops. Both kinds of file
// write in the background, and Close waits for those writes. Reading a value or its problems never waits
// for a write.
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

// The first writeBurst changes are written immediately, and later ones once per writeGap. External causes,
// such as a stick that disconnects every few seconds, could otherwise wear out the flash storage of a
// small host.
const (
	writeBurst = 20
	writeGap   = time.Minute
)

// File stores one value in the state directory. It writes the file only when the value changes. If the
// disk is full or read-only, the agent keeps running, and File tries again later. mesh.StateFile maintains
// a second copy, and reports damage. A File is safe for concurrent use.
type File[T any] struct {
	dir, name string
	loss      string // what happens after a restart if the file can't be written
	log       *slog.Logger
	file      *mesh.StateFile
	wasLost   bool

	writing sync.Mutex // held during a write; acquired before mu

	mu           sync.Mutex // guards the fields below
	value        T
	dirty        bool // value is neither on disk nor being written
	isQueued     bool // a goroutine is waiting to write value
	isClosed     bool
	err          error     // error of the last write
	bucketFullAt time.Time // when a full burst of writeBurst writes is allowed again
}

// AnyFile is implemented by a File of any value type, and by groups of files that behave like one.
type AnyFile interface {
	Retry()
	Close()
	Problems() []problem.Problem
}

// Open reads the stored value, from the second copy if the file is damaged. If that fails too, Open starts
// with the zero value and keeps the damaged file as NAME.broken. loss describes, for messages, what
// happens after a restart if the file is lost.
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

// Peek reads a small file in a state directory that this agent has not locked, so it repairs nothing. It
// returns the zero value if it cannot find the file.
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

// Set calls change with the current value, and stores the result if changed is true. It never waits for the disk.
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

// Put replaces the value and writes it immediately. It is for changes that a user has requested. Put waits
// for the disk, and returns an error if the value could not be written. Get returns the new value during
// the write, and also after a failed write.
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

// isDirty reports whether the value needs to be written. The caller holds mu.
func (f *File[T]) isDirty() bool { return f.dirty }

// isPending reports whether the value needs to be written and the file is not closed.
func (f *File[T]) isPending() bool { return f.dirty && !f.isClosed }

// isDue reports whether a write is pending and the rate limit allows it.
func (f *File[T]) isDue() bool {
	return f.isPending() && time.Until(f.bucketFullAt) <= (writeBurst-1)*writeGap
}

// writeIf waits for any write in progress. It then calls isNeeded with mu held, and writes the latest
// value if the result is true.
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

// Flush writes the result of Set now, regardless of the rate limit, and waits for the disk. It is for
// commands that promise to have saved their change.
func (f *File[T]) Flush() { f.writeIf(f.isPending) }

// Retry writes what could not be written before. It waits for the disk.
func (f *File[T]) Retry() {
	f.writeIf(f.isDue)
	if f.lastError() == nil {
		f.file.Retry() // also retry the second copy, or a file that is being restored from it
	}
}

// Close writes the value if it is not on disk yet, and waits for the disk. After that, Set writes nothing.
func (f *File[T]) Close() {
	f.mu.Lock()
	f.isClosed = true
	f.mu.Unlock()
	f.writeIf(f.isDirty)
}

// Problems returns the file's problems, for the agent's status.
func (f *File[T]) Problems() []problem.Problem { return f.file.Diagnose() }

// Problem returns the reason why the last write failed, as a message for the status, or "" if it succeeded.
func (f *File[T]) Problem() string {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.err == nil {
		return ""
	}
	return "state directory: after a restart " + f.loss + ": " + f.err.Error() + "; free up space or repair the disk"
}
