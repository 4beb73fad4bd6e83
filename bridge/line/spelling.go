package line

import (
	"regexp"
	"strings"
)

// The parts of the usual spellings, in lower case.
const (
	gapPattern    = `[\s\x{a0},;:/_@-]`
	baudPattern   = `(?:(?P<baud>\d+)|(?P<kilo>\d+)(?:k(?P<rest>\d{0,3})|\.(?P<rest>\d{1,3})\s*k))(?:\s*(?:bauds?|bd|bps|bit/s))?`
	dataPattern   = `(?P<data>\d)`
	parityPattern = `(?P<parity>none|odd|even|mark|space|[noems])`
	stopPattern   = `(?P<stop>1\.5|\d)`
	// In stty's -rtscts the dash means off, so one after a space is no gap.
	flowPattern = `(?:(?:[\s\x{a0},;:/_]+|-)(?:(?P<hard>c?rts[/_-]?cts|hardware)|(?P<soft>xon[/_-]?xoff|software)|none))?`
	// framePattern is 8N1, 8-N-1, N81, N,8,1 or 8,1,N.
	framePattern = `(?:` + dataPattern + gapPattern + `*` + parityPattern + gapPattern + `*` + stopPattern +
		`|` + parityPattern + gapPattern + `*` + dataPattern + gapPattern + `*` + stopPattern +
		`|` + dataPattern + gapPattern + `+` + stopPattern + gapPattern + `+` + parityPattern + `)`
)

// spellings matches the baud rate before or after the frame. A digit of the frame never touches
// the baud rate: 96008n1 could also be 96008 baud.
var spellings = regexp.MustCompile(`^(?:` +
	baudPattern + `(?:` + gapPattern + `+` + framePattern + `|` + parityPattern + dataPattern + stopPattern + `)?` +
	`|` + framePattern + gapPattern + `+` + baudPattern + `)` + flowPattern + `$`)

// maxSpelling bounds the text that is matched, in bytes.
const maxSpelling = 100

// parseSpelling reads the text form and the other usual spellings that the package comment lists.
func parseSpelling(text string) (Settings, error) {
	s, err := Parse(text)
	if err == nil || len(text) > maxSpelling {
		return s, err
	}
	match := spellings.FindStringSubmatch(strings.ToLower(strings.TrimSpace(text)))
	if match == nil {
		return Settings{}, refuse(text, `want a form like "115200n81", "9600 8N1" or "9600e71/rtscts"`)
	}
	part := map[string]string{"parity": "n", "data": "8", "stop": "1"}
	for i, name := range spellings.SubexpNames() {
		if match[i] != "" {
			part[name] = match[i]
		}
	}
	if part["kilo"] != "" {
		part["baud"] = part["kilo"] + (part["rest"] + "000")[:3]
	}
	clean := part["baud"] + part["parity"][:1] + part["data"] + part["stop"]
	switch {
	case part["hard"] != "":
		clean += "/rtscts"
	case part["soft"] != "":
		clean += "/xonxoff"
	}
	return Parse(clean)
}
