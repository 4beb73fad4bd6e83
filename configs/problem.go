package configs

import (
	"cmp"
	"errors"
	"fmt"
	"reflect"
	"regexp"
	"slices"
	"strings"

	"github.com/serialspan/serialspan/mesh/problem"
	"github.com/serialspan/serialspan/registry/naming"
)

// Problem is one mistake in a configuration. Load and Validate return all problems together, joined by
// errors.Join. errors.As finds the first.
type Problem struct {
	Source string // the file, or "environment" and the variable; "" if unknown
	Line   int    // the line number, from 1; 0 if the source has no lines
	Key    string // such as "devices.rules[1].line"; "" if the problem concerns the whole file
	Text   string // Cause and Next in one line
	Cause  string // what is wrong
	Next   string // how to fix it; may be empty

	UnknownHost *UnknownHost // set if the key needs a NodeID, and has something else
}

// UnknownHost is a word that should identify a member, together with what a caller needs to look it up on this host.
type UnknownHost struct {
	Word                           string
	NodeName, StateDir, SecretFile string // the values of these keys in the invalid configuration
}

// Error returns one line: source:line: key: text.
func (p *Problem) Error() string {
	var b strings.Builder
	if p.Source != "" {
		b.WriteString(place{p.Source, p.Line}.String() + ": ")
	}
	if p.Key != "" {
		b.WriteString(p.Key + ": ")
	}
	b.WriteString(p.Text)
	return naming.Printable(b.String())
}

// keyPart matches one name in a key, with its index if it has one.
var keyPart = regexp.MustCompile(`^(\w+)(\[\d{1,4}])?$`)

// Location returns the source, the line, and as much of the key as the schema defines. Unlike Error, it
// quotes nothing from the configuration, where even an unknown key may be a pasted secret.
func (p *Problem) Location() string {
	known, t := "", reflect.TypeFor[Config]()
	for part := range strings.SplitSeq(p.Key, ".") {
		if t.Kind() != reflect.Struct {
			break
		}
		field, ok := newWalker(nil, "").keysOf(t).fields[keyPart.ReplaceAllString(part, "$1")]
		if !ok {
			break
		}
		known = joinKey(known, part)
		t = field.Type
		if t.Kind() == reflect.Slice {
			t = t.Elem()
		}
	}
	return strings.TrimSuffix((&Problem{Source: p.Source, Line: p.Line, Key: known}).Error(), ": ")
}

// place is the source and line at which a key was set.
type place struct {
	source string
	line   int
}

// places records where each key was set, and collects the problems that are found.
type places struct {
	at       map[string]place
	problems []*Problem
	notes    []Problem // for Config.MisplacedSecrets
}

// String returns "FILE:LINE", or only the source if it has no line numbers.
func (p place) String() string {
	if p.line == 0 {
		return p.source
	}
	return fmt.Sprintf("%s:%d", p.source, p.line)
}

func newPlaces() *places { return &places{at: map[string]place{}} }

// problem returns a problem at this place that has no advice yet.
func (p place) problem(key, cause string) *Problem {
	return &Problem{Source: p.source, Line: p.line, Key: shortened(key), Text: shortened(cause), Cause: shortened(cause)}
}

// advise sets Next, and returns p.
func (p *Problem) advise(format string, args ...any) *Problem {
	p.Next = shortened(fmt.Sprintf(format, args...))
	if p.Next != "" {
		p.Text = shortened(p.Cause + "; " + p.Next)
	}
	return p
}

// add adds a problem with the given cause. It returns the problem so that the caller can call advise on it.
func (p *places) add(where place, key, format string, args ...any) *Problem {
	added := where.problem(key, fmt.Sprintf(format, args...))
	if !p.isFull() {
		p.problems = append(p.problems, added)
	}
	return added
}

// isFull reports whether maxProblems has been reached. Further problems are dropped, so callers can stop checking.
func (p *places) isFull() bool { return len(p.problems) >= maxProblems }

// shortened cuts a text down to about maxProblemText bytes. It removes the middle, which is usually a long
// quoted value.
func shortened(text string) string {
	if len(text) <= maxProblemText {
		return text
	}
	return strings.ToValidUTF8(text[:maxProblemText/2]+"…"+text[len(text)-maxProblemText/2:], "")
}

// report adds a problem at the place where key was set. If key was not set, it uses the place of the
// nearest parent key.
func (p *places) report(key, format string, args ...any) *Problem {
	return p.add(p.find(key), key, format, args...)
}

// reportError reports a parser's error at key, with its advice if it is a problem.Adviser. A nil error is ignored.
func (p *places) reportError(key string, err error) {
	if err == nil {
		return
	}
	parts := problem.FromError(problem.ConfigInvalid, key, err)
	p.report(key, "%s", parts.Cause).advise("%s", parts.Next)
}

func (p *places) find(key string) place {
	for key != "" {
		if where, ok := p.at[key]; ok {
			return where
		}
		key = key[:max(0, strings.LastIndexAny(key, ".["))]
	}
	return p.at[""]
}

// texts returns the places for Config.At.
func (p *places) texts() map[string]string {
	all := make(map[string]string, len(p.at))
	for key, where := range p.at {
		all[key] = where.String()
	}
	return all
}

// err returns the problems in the order of their lines, nil if there are none.
func (p *places) err() error {
	slices.SortStableFunc(p.problems, func(a, b *Problem) int {
		return cmp.Or(strings.Compare(a.Source, b.Source), a.Line-b.Line)
	})
	var all []error
	for _, problem := range p.problems {
		all = append(all, problem)
	}
	if p.isFull() {
		all = append(all, place{source: p.at[""].source}.problem("", fmt.Sprintf("stopped after %d errors", maxProblems)).advise("fix them and check again"))
	}
	return errors.Join(all...)
}

// nearest returns the candidate with the smallest edit distance to word, or "" if none is close enough.
// The maximum distance is a third of the length of word, but at least 2.
func nearest(word string, candidates []string) string {
	best, bestDistance := "", max(2, len(word)/3)+1
	for _, c := range candidates {
		if len(word) > 2*naming.MaxLen || len(c) > naming.MaxLen {
			continue // too long for a key or a name, and the distance would be slow to compute
		}
		if d := naming.Distance(strings.ToLower(word), c); d < bestDistance {
			best, bestDistance = c, d
		}
	}
	return best
}
