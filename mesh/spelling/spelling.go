// Package spelling reads values in the forms that people type, and text in the forms that editors
// save. The configuration, profiles and flags all use it, so they accept the same forms.
// This package is part of the agent, and is not designed for use in other programs.
//
// It never guesses: a form with two meanings is refused.
package spelling

import (
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"time"

	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"
)

// Word normalizes a keyword: it converts text to lower case, and removes the surrounding spaces.
func Word(text string) string { return strings.ToLower(strings.TrimSpace(text)) }

// Bool reads the booleans of YAML 1.1 in any case, and 1 and 0.
func Bool(text string) (value, ok bool) {
	switch Word(text) {
	case "true", "yes", "y", "on", "1":
		return true, true
	case "false", "no", "n", "off", "0":
		return false, true
	}
	return false, false
}

// OnOff returns "on" or "off" for a text that Bool reads, and Word for any other.
func OnOff(text string) string {
	switch on, ok := Bool(text); {
	case !ok:
		return Word(text)
	case on:
		return "on"
	}
	return "off"
}

// Hex returns a USB ID in lower case and without 0x. It adds leading zeros only if the text cannot be a
// decimal number with a different value: when it starts with 0x, or is a single digit.
func Hex(text string, digits int) string {
	number, marked := strings.CutPrefix(Word(text), "0x")
	if number == "" {
		return text
	}
	if len(number) < digits && (marked || len(number) == 1) {
		return strings.Repeat("0", digits-len(number)) + number
	}
	return number
}

// IsPort reports whether text is a port number without a host.
func IsPort(text string) bool {
	_, err := strconv.ParseUint(strings.TrimSpace(text), 10, 16)
	return err == nil
}

// Listen returns an address to listen on as HOST:PORT. It removes one of the schemes, and puts
// host before a bare port. The caller checks the result.
func Listen(text, host string, schemes ...string) string {
	text = strings.TrimSpace(text)
	for _, scheme := range schemes {
		if before, rest, ok := strings.Cut(text, "://"); ok && strings.EqualFold(before, scheme) {
			text = strings.TrimSuffix(rest, "/")
		}
	}
	if IsPort(text) {
		return host + ":" + text
	}
	if name, port, ok := strings.Cut(text, ":"); ok && strings.EqualFold(name, "localhost") {
		return "localhost:" + port
	}
	return text
}

// quantity matches a number and its unit at the start of a text.
var quantity = regexp.MustCompile(`^\+?(\d+(?:[.,]\d+)?|\.\d+)[\s\x{a0}]*([a-zµμ]*)[\s\x{a0}]*`)

// cutQuantity returns the first number of text with a decimal point, its unit, and the rest. It
// refuses a comma before three digits: 1,500 is 1500 in one country and 1.5 in another.
func cutQuantity(text string) (number, unit, rest string, ok bool) {
	m := quantity.FindStringSubmatch(text)
	if m == nil {
		return "", "", "", false
	}
	_, fraction, _ := strings.Cut(m[1], ",")
	return strings.Replace(m[1], ",", ".", 1), m[2], text[len(m[0]):], len(fraction) != 3
}

// timeUnit returns the unit of time.ParseDuration for a word, "" if there is none.
func timeUnit(word string) string {
	switch word {
	case "ns":
		return "ns"
	case "us", "µs", "μs", "usec", "microsecond", "microseconds":
		return "us"
	case "ms", "msec", "msecs", "millisecond", "milliseconds":
		return "ms"
	case "s", "sec", "secs", "second", "seconds":
		return "s"
	case "m", "min", "mins", "minute", "minutes":
		return "m"
	case "h", "hr", "hrs", "hour", "hours":
		return "h"
	}
	return ""
}

// maxDays keeps a number of days far from the end of time.Duration.
const maxDays = 10000

// Duration reads what time.ParseDuration reads, and also "15 s", "1min", "1,5 Seconds",
// "1 h 30 min" and "1 day". A number other than 0 needs a unit.
func Duration(text string) (time.Duration, bool) {
	rest := Word(text)
	if d, err := time.ParseDuration(rest); err == nil {
		return d, true
	}

	var clean strings.Builder
	for rest != "" {
		number, word, after, ok := cutQuantity(rest)
		unit := timeUnit(word)
		if days, err := strconv.ParseFloat(number, 64); err == nil && days <= maxDays && (word == "d" || word == "day" || word == "days") {
			number, unit = strconv.FormatFloat(days*24, 'f', -1, 64), "h"
		}
		if !ok || unit == "" {
			return 0, false
		}
		clean.WriteString(number + unit)
		rest = after
	}

	d, err := time.ParseDuration(clean.String())
	return d, err == nil
}

// DurationAdvice says what to write instead of a text that is no usable duration. examples is
// for a text whose mistake is not known.
func DurationAdvice(text, examples string) string {
	number, unit, rest, ok := cutQuantity(Word(text))
	switch {
	case number != "" && !ok:
		return "the comma is ambiguous, so use " + strings.Replace(number, ".", "", 1) + unit + " or " + number + unit
	case ok && unit == "" && rest == "" && strings.Trim(number, "0.") != "":
		return fmt.Sprintf("it has no unit, so use %[1]ss or %[1]sms", number)
	}
	return "use a value such as " + examples
}

// Size reads a number of bytes: "4096", "64k", "64 kB", "1.5MB", "1MiB". It rounds to whole
// bytes, and refuses more than a gigabyte.
func Size(text string) (int, bool) {
	number, unit, rest, ok := cutQuantity(Word(text))
	for _, bytes := range []string{"bytes", "byte", "b"} {
		if prefix, has := strings.CutSuffix(unit, bytes); has {
			unit = prefix
			break
		}
	}
	factor := map[string]float64{"": 1, "k": 1e3, "kilo": 1e3, "ki": 1 << 10, "m": 1e6, "mega": 1e6, "mi": 1 << 20}[unit]
	n, err := strconv.ParseFloat(number, 64)
	if !ok || err != nil || rest != "" || factor == 0 || n*factor > 1e9 {
		return 0, false
	}
	return int(n*factor + 0.5), true
}

// SizeText returns a number of bytes as Size reads it, in MB or kB if that is exact.
func SizeText(bytes int) string {
	switch {
	case bytes%1e6 == 0:
		return strconv.Itoa(bytes/1e6) + "MB"
	case bytes%1e3 == 0:
		return strconv.Itoa(bytes/1e3) + "kB"
	}
	return strconv.Itoa(bytes)
}

var lineEnds = strings.NewReplacer("\r\n", "\n", "\r", "\n")

// Text returns the content of a file with "\n" at the end of each line. It removes a byte order mark, and converts
// UTF-16 that has one to UTF-8. Bytes of other encodings stay as they are.
func Text(data []byte) []byte {
	decoded, _, _ := transform.Bytes(unicode.BOMOverride(transform.Nop), data) // never fails: invalid UTF-16 becomes U+FFFD
	return []byte(lineEnds.Replace(string(decoded)))
}

// HasFileMarks reports whether text contains what is left of UTF-16 without a byte order mark, or of the Ctrl-Z with
// which DOS ends a file.
func HasFileMarks(text string) bool { return strings.ContainsAny(text, "\x00\x1a") }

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

// COMPort returns the name of a serial port of Windows: COM5 for com5, COM5: and \\.\COM5. Some drivers
// have other names, such as CNCA0. If text is no such name, COMPort returns it as it is, and false.
func COMPort(text string) (name string, ok bool) {
	name = strings.TrimPrefix(strings.ReplaceAll(text, "/", `\`), `\\.\`)
	name = strings.ToUpper(strings.TrimSuffix(name, ":"))
	letters := strings.TrimRight(name, "0123456789")
	if letters == name || letters == "" || strings.Trim(letters, "ABCDEFGHIJKLMNOPQRSTUVWXYZ_") != "" {
		return text, false
	}
	return name, true
}
