// Package history keeps the recent events of a device's port, so that a monitor can start in the past.
//
// A Buffer holds the events in memory, as records of package capture. If the device's rule has
// keep_history, a Store copies the bytes that the device sent to a file, and loads them when the agent
// starts again. A run is the time from one such start to the next stop.
//
// The package encodes the content of the file, but does not access the disk: the caller provides Files.
// It starts no goroutines.
package history
