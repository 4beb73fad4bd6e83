package device

import (
	"iter"

	"github.com/serialspan/serialspan/bridge/publish/internal/history"
)

// Package publish has aliases for the three types below, so they are part of the public API and must stay in
// this package.

// HistoryFiles stores the histories of devices, each as a bounded sequence of batches.
type HistoryFiles interface {
	// Open calls each for every stored batch of a device, oldest first, and returns the device's file. If that
	// device already has an open file, Open closes it.
	Open(device string, source HistorySource, each func(batch []byte)) HistoryFile
	// Retain deletes the files of all devices that are not in the map, whether the files are open or not. devices
	// maps each device's current name to its future name. A file that is renamed is closed, and replaces any file
	// with the new name.
	Retain(devices map[string]string)
}

// HistorySource provides the batches for a file. Calls to its functions must not overlap.
type HistorySource struct {
	MaxSize int64                   // maximum size of the file, in bytes
	New     func() iter.Seq[[]byte] // returns the batches that were added since the last call to New or All
	All     func() iter.Seq[[]byte] // returns batches that replace the file's content, about half of MaxSize at most
}

// HistoryFile is the open file of one device.
type HistoryFile interface {
	// Changed signals that HistorySource.New has batches to write. It never blocks.
	Changed()
	// Close writes any pending batches. Later calls to either method do nothing.
	Close()
}

// adaptHistoryFiles returns files in the form that package history uses, or nil if files is nil.
func adaptHistoryFiles(files HistoryFiles) history.Files {
	if files == nil {
		return nil
	}
	return historyAdapter{files}
}

type historyAdapter struct{ files HistoryFiles }

// Open implements history.Files.
func (a historyAdapter) Open(device string, source history.Source, each func(batch []byte)) history.File {
	return a.files.Open(device, HistorySource(source), each)
}
