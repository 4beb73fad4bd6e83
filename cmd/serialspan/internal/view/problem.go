package view

import (
	"regexp"
	"strconv"
	"strings"
)

// Problem is a line of Status.Problems in its parts.
type Problem struct {
	What, Evidence string
	Do             string // empty: the line names no next step
}

// separatorOrQuoted matches "; ", and a text in the quotes of %q or of naming.ShellWord.
var separatorOrQuoted = regexp.MustCompile(`; |\B"(\\.|[^"\\])*"|\B'([^']|'\\'')*'\B`)

// SplitProblem splits a line of Status.Problems: "object: cause; what to do". The object may be
// "FILE:LINE: KEY". A "; " in quotes separates nothing, so a command stays whole.
func SplitProblem(problem string) Problem {
	what, rest, ok := strings.Cut(problem, ": ")
	if !ok {
		return Problem{What: "agent", Evidence: problem}
	}
	if i := strings.LastIndexByte(what, ':'); i >= 0 {
		_, notLine := strconv.Atoi(what[i+1:])
		if key, text, found := strings.Cut(rest, ": "); notLine == nil && found && !strings.Contains(key, " ") { // else it is a port
			what, rest = what+": "+key, text
		}
	}
	f := Problem{What: what, Evidence: rest}
	for _, at := range separatorOrQuoted.FindAllStringIndex(rest, -1) {
		if rest[at[0]] == ';' {
			f.Evidence, f.Do = rest[:at[0]], rest[at[1]:]
		}
	}
	return f
}
