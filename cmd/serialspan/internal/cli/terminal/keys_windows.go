package terminal

import (
	"bytes"
	"io"
	"os"
	"unicode/utf16"

	"golang.org/x/sys/windows"
)

// Keys returns a reader for the keys that are typed on a console in raw mode, as UTF-8. Reading from the os.File
// would treat Ctrl-Z as the end of the input.
func Keys(f *os.File) io.Reader { return &keys{console: windows.Handle(f.Fd())} }

type keys struct {
	console windows.Handle
	half    []uint16 // a high surrogate whose low surrogate has not been read yet
	typed   bytes.Buffer
}

func (k *keys) Read(p []byte) (int, error) {
	for k.typed.Len() == 0 {
		var units [256]uint16
		var n uint32
		if err := windows.ReadConsole(k.console, &units[0], uint32(len(units)), &n, nil); err != nil {
			return 0, err
		}
		if n == 0 {
			return 0, io.EOF
		}
		all := append(k.half, units[:n]...)
		whole := len(all)
		if all[whole-1]&0xfc00 == 0xd800 {
			whole--
		}
		k.half = all[whole:]
		k.typed.WriteString(string(utf16.Decode(all[:whole])))
	}
	return k.typed.Read(p)
}
