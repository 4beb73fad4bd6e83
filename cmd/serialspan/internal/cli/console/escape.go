package console

import (
	"errors"
	"strings"
)

// Escape is the key that begins each command of a console. The zero value is Ctrl-A. The command
// whose own key it is moves to Ctrl-A, because the key typed twice is sent to the device.
type Escape struct{ key byte }

// escapeKeys are the keys that may follow Ctrl. The others are Enter, Tab, Backspace and Esc, and
// Ctrl-C, which stops a file.
const escapeKeys = `ABDEFGKLNOPQRSTUVWXYZ\]^_`

// controlBit is the bit that Ctrl takes from the code of a key.
const controlBit = 0x40

// Set reads a key such as ctrl-t, ^T or t. It implements pflag.Value.
func (e *Escape) Set(text string) error {
	name := strings.ToUpper(text)
	for _, prefix := range []string{"CTRL-", "CTRL+", "C-", "^"} {
		if rest, ok := strings.CutPrefix(name, prefix); ok && rest != "" {
			name = rest
			break
		}
	}
	if len(name) != 1 || !strings.Contains(escapeKeys, name) {
		return errors.New("write a control key such as ctrl-t or ctrl-], but not Ctrl with C, H, I, J, M or [")
	}
	e.key = name[0] &^ controlBit
	return nil
}

// Type implements pflag.Value.
func (Escape) Type() string { return "key" }

// String returns the name of the key, such as Ctrl-A.
func (e Escape) String() string { return "Ctrl-" + string(rune(e.code()|controlBit)) }

// code returns the byte that a terminal sends for the key.
func (e Escape) code() byte { return max(e.key, ctrlA) }

// swap returns the key of Keys that a typed key stands for.
func (e Escape) swap(typed byte) byte {
	switch typed {
	case e.code():
		return ctrlA
	case ctrlA:
		return e.code()
	}
	return typed
}

// rename changes a text about the keys of Keys into one about the keys to type.
func (e Escape) rename(text string) string {
	return strings.NewReplacer("Ctrl-A", e.String(), e.String(), "Ctrl-A").Replace(text)
}
