package yamlfile

import (
	"bytes"
	"fmt"
	"io"
	"regexp"
	"strconv"
	"strings"
	"unicode/utf8"
)

// checkCharacters returns an error for the first character that YAML forbids. The YAML library reports
// such characters without a line number.
func checkCharacters(data []byte) error {
	line := 1
	for len(data) > 0 {
		r, size := utf8.DecodeRune(data)
		switch {
		case r == '\n':
			line++
		case r == utf8.RuneError && size == 1:
			return &Error{Line: line, Cause: fmt.Sprintf("the byte %#x is not UTF-8", data[0]), Next: "save the file as UTF-8"}
		case r < ' ' && r != '\t', r >= 0x7f && r < 0xa0 && r != 0x85:
			return &Error{Line: line, Cause: fmt.Sprintf("%U is a control character", r), Next: "remove it, and save the file as plain text in UTF-8"}
		}
		data = data[size:]
	}
	return nil
}

// lineReader returns at most one line per Read, so that it can count how many lines the YAML library has read.
type lineReader struct {
	rest    []byte
	lines   int // the number of lines read so far, including a partly read line
	midLine bool
}

// Read implements io.Reader.
func (r *lineReader) Read(p []byte) (int, error) {
	if len(r.rest) == 0 {
		return 0, io.EOF
	}
	piece := r.rest[:min(len(p), len(r.rest))]
	end := bytes.IndexByte(piece, '\n')
	if end >= 0 {
		piece = piece[:end+1]
	}
	if !r.midLine {
		r.lines++
	}
	r.rest = r.rest[len(piece):]
	r.midLine = end < 0
	return copy(p, piece), nil
}

// libraryError matches an error of the YAML library. The line number in such an error is often the start
// of the enclosing block, not the line with the mistake.
var libraryError = regexp.MustCompile(`(?s)^(?:yaml: )?(?:line (\d+): )?(.*)$`)

// searchBytes limits how many bytes explain parses in total while it searches for the line with the mistake.
const searchBytes = 1 << 20

// explain converts an error of the YAML library into an Error. read is the number of lines that the
// library had read when it failed. To find the line with the mistake, explain searches for the shortest
// prefix of the text that gives the same error.
func explain(data []byte, read int, err error) error {
	m := libraryError.FindStringSubmatch(err.Error())
	named, _ := strconv.Atoi(m[1])
	low, high := max(1, min(named, read)-1), max(1, read)
	for budget := searchBytes; low < high; {
		middle := (low + high) / 2
		start := firstLines(data, middle)
		budget -= len(start)
		if budget < 0 {
			break
		}

		if _, again := decode(bytes.NewReader(start)); again != nil && again.Error() == err.Error() {
			high = middle
		} else {
			low = middle + 1
		}
	}

	before := firstLines(data, high-1)
	line := string(firstLines(data[len(before):], 1))
	cause, next := diagnose(before, line, m[2])
	return &Error{Line: high, Cause: "not valid YAML: " + cause, Next: next}
}

// firstLines returns the first n lines of data.
func firstLines(data []byte, n int) []byte {
	end := 0
	for line := range bytes.Lines(data) {
		n--
		if n < 0 {
			break
		}
		end += len(line)
	}
	return data[:end]
}

var (
	bareTemplate = regexp.MustCompile(`:\s+([^\s"',{]*\{\{[^}"']*\}\}(?:\{\{[^}"']*\}\}|[\w.-])*)`)
	bareAddress  = regexp.MustCompile(`[:,-]\s+(\[[0-9a-fA-F:]*\]:\d+)`)
	emptyList    = regexp.MustCompile(`^\s*(\w+: *\[ *\])`)
)

// diagnose returns the likely cause of an error in line, and how to fix it. before is the text before the
// line, and problem is the YAML library's message.
func diagnose(before []byte, line, problem string) (cause, next string) {
	content := strings.TrimLeft(line, " \t")
	if strings.Contains(line[:len(line)-len(content)], "\t") {
		return "the line begins with a tab", "use spaces instead"
	}
	if strings.HasPrefix(content, "```") {
		return "the line is a Markdown code fence", "remove it"
	}

	for _, bare := range []*regexp.Regexp{bareTemplate, bareAddress} {
		if m := bare.FindStringSubmatch(line); m != nil {
			return fmt.Sprintf("YAML treats the brackets in %.80s as syntax", m[1]), fmt.Sprintf("put it in quotes: %.80q", m[1])
		}
	}
	if number, last := lastContent(before); strings.HasPrefix(content, "-") {
		if m := emptyList.FindSubmatch(last); m != nil {
			return fmt.Sprintf("%.80q on line %d declares an empty list", m[1], number), "remove the [] there"
		}
	}

	for _, known := range [][2]string{
		{"escape", "use single quotes around values that contain a backslash"},
		{"hexdecimal", "use single quotes around values that contain a backslash"},
		{"end of stream", "add the closing quote"},
		{"mapping values", "indent the line like its neighbours, or quote values that contain \": \""},
		{"expected ':'", "add a colon and a space after the key"},
		{"expected ','", "add the comma or the closing bracket"},
		{"node content", "add the value or the closing bracket"},
		{"cannot start any token", "put a value that begins with @, % or ` in quotes"},
		{"alphabetic or numeric", "put a value that begins with * or & in quotes"},
		{"unknown anchor", "put a value that begins with * in quotes, or define the anchor first"},
		{"max depth", "nest fewer lists and mappings"},
	} {
		if strings.Contains(problem, known[0]) {
			return fmt.Sprintf("%.200s", problem), known[1]
		}
	}
	return problem, "indent the line like its neighbours, and check the quotes here and above"
}

// lastContent returns the last line that is neither empty nor a comment, and its number.
func lastContent(data []byte) (number int, last []byte) {
	n := 0
	for line := range bytes.Lines(data) {
		n++
		if text := bytes.TrimSpace(line); len(text) > 0 && text[0] != '#' {
			number, last = n, line
		}
	}
	return number, last
}

// LineAdvice returns advice for a key that other programs use for one of the line settings, such as
// "baud". For any other key it returns "".
func LineAdvice(key, value string) string {
	rate := "9600"
	switch strings.NewReplacer("_", "", "-", "").Replace(strings.ToLower(key)) {
	case "baud", "baudrate", "speed", "bitrate":
		if _, err := strconv.ParseUint(value, 10, 32); err == nil {
			rate = value
		}
	case "parity", "databits", "bytesize", "stopbits", "flow", "flowcontrol", "rtscts", "xonxoff":
	default:
		return ""
	}
	return "set baud rate, parity, data bits and stop bits in one key, such as line: " + rate + "n81"
}
