package spelling

import (
	"bytes"
	"strings"
	"unicode/utf16"
	"unicode/utf8"
)

// Text returns the content of a file as UTF-8, with "\n" at the end of each line. It reads UTF-16,
// and removes a byte order mark and the Ctrl-Z with which DOS ends a file. Bytes of other encodings
// stay as they are. The result may alias data.
func Text(data []byte) []byte {
	if len(data) >= 2 && len(data)%2 == 0 {
		switch first, second := data[0], data[1]; {
		case first == 0xff && second == 0xfe, first != 0 && second == 0:
			data = fromUTF16(data, 1)
		case first == 0xfe && second == 0xff, first == 0 && second != 0:
			data = fromUTF16(data, 0)
		}
	}
	data = bytes.TrimSuffix(bytes.TrimPrefix(data, []byte("\ufeff")), []byte("\x1a"))
	if bytes.IndexByte(data, '\r') < 0 {
		return data
	}
	return bytes.ReplaceAll(bytes.ReplaceAll(data, []byte("\r\n"), []byte("\n")), []byte("\r"), []byte("\n"))
}

// fromUTF16 decodes data. high is the index of the more significant byte in each pair.
func fromUTF16(data []byte, high int) []byte {
	units := make([]uint16, len(data)/2)
	for i := range units {
		units[i] = uint16(data[2*i+high])<<8 | uint16(data[2*i+1-high])
	}
	text := make([]byte, 0, len(units))
	for _, r := range utf16.Decode(units) {
		text = utf8.AppendRune(text, r)
	}
	return text
}

// Unquote removes one pair of quotes around text, and the spaces around that. It knows no escapes.
func Unquote(text string) string {
	trimmed := strings.TrimSpace(text)
	for _, pair := range [][2]string{{`"`, `"`}, {`'`, `'`}, {"`", "`"}, {"“", "”"}, {"„", "“"}, {"‘", "’"}} {
		if rest, ok := strings.CutPrefix(trimmed, pair[0]); ok {
			if inner, ok := strings.CutSuffix(rest, pair[1]); ok && !strings.Contains(inner, pair[1]) {
				return inner
			}
		}
	}
	return text
}
