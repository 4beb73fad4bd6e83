package modbus

import (
	"slices"
	"testing"
)

func TestResponseCounter(t *testing.T) {
	read := Seal([]byte{1, 3, 0, 7, 0, 1})
	value, damaged := Seal([]byte{1, 3, 2, 0, 7}), []byte{1, 3, 2, 0, 7, 0, 0}
	longest := Seal(append([]byte{1, 3, 251}, make([]byte, 251)...))
	for name, test := range map[string]struct {
		stream []byte
		want   int
	}{
		"responses in a row":        {slices.Concat(value, Exception(read, IllegalFunction), value), 3},
		"the echo of a read":        {slices.Concat(read, value), 1},
		"a damaged response":        {slices.Concat(damaged, value), 1},
		"the start of a long frame": {slices.Concat(longest[:3], value), 1},
		"the longest frame":         {slices.Concat(damaged, longest), 1},
	} {
		for _, size := range []int{1, 3, len(test.stream)} {
			var counter ResponseCounter
			got := 0
			for piece := range slices.Chunk(test.stream, size) {
				got += counter.Add(piece)
			}
			if got != test.want {
				t.Errorf("%s, in pieces of %d: got %d responses, want %d", name, size, got, test.want)
			}
		}
	}
}

func FuzzResponseCounter(f *testing.F) {
	f.Add(Seal([]byte{1, 3, 2, 0, 7}), make([]byte, 1000))
	f.Fuzz(func(t *testing.T, first, second []byte) {
		var counter ResponseCounter
		count := counter.Add(first) + counter.Add(second)
		if count*minFrame > len(first)+len(second) || len(counter.pending) >= maxFrame {
			t.Errorf("got %d responses and %d pending bytes from %d bytes", count, len(counter.pending), len(first)+len(second))
		}
	})
}
