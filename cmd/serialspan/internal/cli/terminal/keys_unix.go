//go:build unix

package terminal

import (
	"io"
	"os"
)

// Keys returns the reader for all keys of a raw terminal.
func Keys(f *os.File) io.Reader { return f }
