//go:build unix

package terminal

import (
	"io"
	"os"
)

// Keys returns a reader for the keys that are typed on a terminal in raw mode.
func Keys(f *os.File) io.Reader { return f }
