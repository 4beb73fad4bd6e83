package service

import (
	"errors"
	"io"
	"io/fs"
	"os"
	"sync"

	"github.com/serialspan/serialspan/mesh/system"
)

// Log is a private log file with a size limit. When the file is full, its content is copied to a file with the
// suffix ".1", and the file is truncated. It is not renamed, because Windows cannot rename an open file. Log
// is safe for concurrent use.
type Log struct {
	maxSize int64

	mu   sync.Mutex
	file *os.File
}

// NewLog opens or creates the log file at path, with a size limit of maxSize bytes.
func NewLog(path string, maxSize int64) (*Log, error) {
	if created, err := system.CreatePrivate(path); err == nil {
		_ = created.Close()
	} else if !errors.Is(err, fs.ErrExist) {
		return nil, err
	}
	file, err := os.OpenFile(path, os.O_WRONLY|os.O_APPEND, 0)
	if err != nil {
		return nil, err
	}
	return &Log{maxSize: maxSize, file: file}, nil
}

// Write appends to the file.
func (l *Log) Write(p []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if info, err := l.file.Stat(); err == nil && info.Size()+int64(len(p)) > l.maxSize {
		_ = l.copyToBackup() // if the disk is full, new lines matter more than the backup
		_ = os.Truncate(l.file.Name(), 0)
	}
	return l.file.Write(p)
}

// copyToBackup copies the log's content to the file with the suffix ".1".
func (l *Log) copyToBackup() error {
	path := l.file.Name()
	_ = os.Remove(path + ".1") // the file may not exist
	from, err := os.Open(path)
	if err != nil {
		return err
	}
	defer from.Close()
	to, err := system.CreatePrivate(path + ".1")
	if err != nil {
		return err
	}
	_, err = io.Copy(to, from)
	return errors.Join(err, to.Close())
}
