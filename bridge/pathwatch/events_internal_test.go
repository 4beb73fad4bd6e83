//go:build !portable

package pathwatch

import (
	"encoding/binary"
	"testing"

	"golang.org/x/sys/unix"
)

// event encodes a struct inotify_event for watch descriptor 1.
func event(mask uint32, name string) []byte {
	b := binary.NativeEndian.AppendUint32(nil, 1)
	b = binary.NativeEndian.AppendUint32(b, mask)
	b = binary.NativeEndian.AppendUint32(b, 0)
	b = binary.NativeEndian.AppendUint32(b, uint32(len(name)))
	return append(b, name...)
}

// FuzzEvents checks that watch.matters never panics, and finds a relevant event after irrelevant ones.
func FuzzEvents(f *testing.F) {
	w := &watch{steps: map[int]map[string]bool{1: {"ttyUSB0": true}}}
	matters := event(unix.IN_CREATE, "ttyUSB0\x00\x00\x00\x00\x00\x00\x00\x00\x00")
	f.Add(matters)
	f.Add(event(unix.IN_DELETE, "ttyUSB1\x00"))
	f.Add(event(unix.IN_Q_OVERFLOW, ""))
	f.Add(event(unix.IN_CREATE, "cut off")[:12])
	f.Fuzz(func(t *testing.T, events []byte) {
		_ = w.matters(events)
		other := event(unix.IN_CREATE, "other\x00\x00\x00")
		if !w.matters(append(other, matters...)) || w.matters(other) {
			t.Error("matters must be true only if the events include the watched name")
		}
		if !w.matters(append(event(unix.IN_MODIFY, string(events)), matters...)) {
			t.Errorf("matters missed a relevant event after one with the name %q", events)
		}
	})
}
