package terminal

import (
	"io"
	"reflect"

	"charm.land/cvt"
	uv "github.com/charmbracelet/ultraviolet"
	"github.com/charmbracelet/x/ansi"
)

// emulator is the library's emulator, set up so that it neither blocks nor grows.
type emulator struct {
	*cvt.Emulator
	modes map[ansi.Mode]bool // the filter admits only a few modes
}

func newEmulator(size Size) *emulator {
	e := &emulator{Emulator: cvt.NewEmulator(size.Cols, size.Rows), modes: map[ansi.Mode]bool{}}
	e.SetCallbacks(cvt.Callbacks{
		EnableMode:  func(mode ansi.Mode) { e.modes[mode] = true },
		DisableMode: func(mode ansi.Mode) { e.modes[mode] = false },
	})

	// The library would block until someone reads its responses. The filter responds instead.
	e.InputPipe().(io.Closer).Close()

	// The library has no setting for these two. The alternate screen's scrollback would grow to over 200 MB, and the
	// parser has 4 MB for strings, which the filter drops. TestMemoryIsBounded fails if an update changes the fields.
	fields := reflect.ValueOf(e.Emulator).Elem()
	exposed[cvt.Screen](fields.FieldByName("scrs").Index(1)).SetScrollback(nil)
	exposed[ansi.Parser](fields.FieldByName("parser").Elem()).SetDataSize(1)
	return e
}

// exposed returns the address of an unexported field. It panics if the field's type is not T.
func exposed[T any](field reflect.Value) *T {
	return reflect.NewAt(field.Type(), field.Addr().UnsafePointer()).Interface().(*T)
}

func (e *emulator) put(text string) { _, _ = e.WriteString(text) } // fails only after Close

// copyLine fills line with the cells of row y.
func (e *emulator) copyLine(line uv.Line, y int) {
	for x := range line {
		line[x] = *e.CellAt(x, y)
	}
}
