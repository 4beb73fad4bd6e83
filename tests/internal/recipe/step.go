package recipe

import (
	"fmt"
	"regexp"
	"strings"
)

// Prompt matches a command in a transcript. Its groups are the host and the command.
var Prompt = regexp.MustCompile(`^(shed|server|garage|guest)\$ (?:sudo )?(.*)$`)

// Step is a command from the manual, with its expected output.
type Step struct{ Machine, Command, Output string }

// varying matches what differs from run to run: colours, NodeIDs, dates, times of day and durations.
var varying = regexp.MustCompile(`\x1b\[[0-9;]*m|\([a-z2-7]{8}\)|(\b[A-Z][a-z]{2} +\d+ |\d{4}-\d\d-\d\d )?\d\d:\d\d:\d\d(\.\d+)?|\b[\d.]+ ?(ms|s|min)\b`)

// Compare checks that a command has printed what the page shows. Line breaks and the width of columns
// don't count, and "…" stands for any text.
func (s Step) Compare(printed string) error {
	plain := func(text string) string { return strings.Join(strings.Fields(varying.ReplaceAllString(text, "")), " ") }
	parts := strings.Split(s.Output, "…")
	for i, part := range parts {
		parts[i] = regexp.QuoteMeta(plain(part))
	}
	if !regexp.MustCompile("^" + strings.Join(parts, ".*") + "$").MatchString(plain(printed)) {
		return fmt.Errorf("%s prints\n%s\nand the page shows\n%s", s.Command, printed, s.Output)
	}
	return nil
}
