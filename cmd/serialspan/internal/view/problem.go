package view

import (
	"strconv"
	"strings"
)

// Problem is a line of Status.Problems in its parts.
type Problem struct {
	What, Evidence string
	Do             string // empty: the line names no next step
}

// SplitProblem splits a line of Status.Problems: "object: cause; what to do". The object may be
// "FILE:LINE: KEY".
func SplitProblem(problem string) Problem {
	what, rest, ok := strings.Cut(problem, ": ")
	if !ok {
		return Problem{What: "agent", Evidence: problem}
	}
	if i := strings.LastIndexByte(what, ':'); i >= 0 {
		_, notLine := strconv.Atoi(what[i+1:])
		if key, text, found := strings.Cut(rest, ": "); notLine == nil && found {
			what, rest = what+": "+key, text
		}
	}
	f := Problem{What: what, Evidence: rest}
	if i := strings.LastIndex(rest, "; "); i >= 0 {
		f.Evidence, f.Do = rest[:i], rest[i+2:]
	}
	return f
}
