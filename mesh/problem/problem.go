// Package problem is the value with which each part of an agent reports a lasting fault, and the
// table of all codes.
//
// A part returns its present problems whenever it is asked. The agent orders them, notes since when
// each lasts, and hides those that another one explains.
package problem

import (
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"
)

// Problem is one lasting fault, or a note. The zero value means that there is none.
type Problem struct {
	Code Code
	// Object is what has the fault: "device lock", "attachment 127.0.0.1:6638", "FILE:LINE: KEY". It
	// stays the same while the problem lasts.
	Object string
	Cause  string
	Next   string // what a person should do
	// Actions has the remedies in Next that this host's control API can carry out.
	Actions []Action
	// Device is the name or query of the device concerned, if Object does not name exactly one.
	Device string
	// Location replaces Object when a ConfigInvalid is sent to another host. It quotes nothing from the file.
	Location string
	// Since is when it began, with a monotonic reading. Zero: when the agent first saw it.
	Since time.Time

	// Subject is the thing that is broken. Of several problems with one Subject, the first in the
	// order of codes hides the others. Empty: it hides nothing.
	Subject Subject
	// DependsOn has the subjects whose problems explain this one, and so hide it.
	DependsOn []Subject
	// Affects is the attachment or program that suffers, for the text of a problem that hides this one.
	Affects string
	// Hides has the problems that this one explains. The agent fills it in.
	Hides []Problem
}

// Action is a remedy as a call of the control API. A person must confirm it, since it may apply only
// under a condition that Problem.Next states.
type Action struct {
	Kind string `json:"kind"`           // "accept", "accept-board" or "remove-node"; ignore unknown kinds
	Name string `json:"name,omitempty"` // for "accept": NAME@NODEID or LABELS@NODEID
	Node string `json:"node,omitempty"` // for "remove-node": the full NodeID
}

// Subject names a thing that can be broken. People never see it.
type Subject string

// OfNode is the subject of a member that cannot be reached. id is its NodeID.
func OfNode(id fmt.Stringer) Subject { return Subject("node " + id.String()) }

// OfDevice is the subject of a device that cannot be used. name is NAME for a device of this node,
// and NAME@NODEID for any other.
func OfDevice(name string) Subject { return Subject("device " + name) }

// OfRule is the subject of a rule that misses its stick. index is its place in devices.rules.
func OfRule(index int) Subject { return Subject("rule " + strconv.Itoa(index)) }

// OfName is the subject of a name that several devices have.
func OfName(name string) Subject { return Subject("name " + name) }

// Membership is the subject of this node's right to be in the cluster.
const Membership Subject = "membership"

// separatorOrQuoted matches "; ", and a text in the quotes of %q or of a shell.
var separatorOrQuoted = regexp.MustCompile(`; |\B"(\\.|[^"\\])*"|\B'([^']|'\\'')*'\B`)

// New makes a problem from a text of the form "cause; next step", which errors have too. The last
// "; " outside of quotes separates the two. For an empty text New returns the zero Problem.
func New(code Code, object, text string) Problem {
	if text == "" {
		return Problem{}
	}
	p := Problem{Code: code, Object: object, Cause: text}
	for _, at := range separatorOrQuoted.FindAllStringIndex(text, -1) {
		if text[at[0]] == ';' {
			p.Cause, p.Next = text[:at[0]], text[at[1]:]
		}
	}
	return p
}

// Newf is New with the text of fmt.Sprintf.
func Newf(code Code, object, format string, args ...any) Problem {
	return New(code, object, fmt.Sprintf(format, args...))
}

// Parse is New for a line that begins with its object: "object: cause; next step". The object may
// be "FILE:LINE: KEY", or missing.
func Parse(code Code, line string) Problem {
	object, text, ok := strings.Cut(line, ": ")
	if !ok || text == "" {
		return New(code, "", line)
	}
	if i := strings.LastIndexByte(object, ':'); i >= 0 {
		_, lineErr := strconv.Atoi(object[i+1:])
		key, rest, found := strings.Cut(text, ": ")
		hasKey := found && rest != "" && !strings.Contains(key, " ")
		if lineErr == nil && hasKey { // else it is a port
			object = object + ": " + key
			text = rest
		}
	}
	return New(code, object, text)
}

// IsZero reports whether p is no problem.
func (p Problem) IsZero() bool { return p.Code == "" && p.Cause == "" }

// OrNext returns p with a next step, if it has none.
func (p Problem) OrNext(next string) Problem {
	if p.Next == "" && !p.IsZero() {
		p.Next = next
	}
	return p
}

// About returns p with a Subject.
func (p Problem) About(subject Subject) Problem {
	p.Subject = subject
	return p
}

// HiddenBy returns p with more subjects in DependsOn.
func (p Problem) HiddenBy(subjects ...Subject) Problem {
	p.DependsOn = slices.Concat(p.DependsOn, subjects)
	return p
}

// Affected returns the attachments and programs of the problems that p hides, each once.
func (p Problem) Affected() (all []string) {
	for _, hidden := range p.Hides {
		if name := hidden.Affects; name != "" && name != p.Affects && !slices.Contains(all, name) {
			all = append(all, name)
		}
	}
	return all
}

// maxAffected is how many attachments and programs a summary names.
const maxAffected = 8

// Summary returns "object: cause", and in parentheses what the problem affects.
func (p Problem) Summary() string {
	text := p.Cause
	if p.Object != "" {
		text = p.Object + ": " + text
	}
	affected := p.Affected()
	if more := len(affected) - maxAffected; more > 0 {
		affected = append(affected[:maxAffected], fmt.Sprintf("and %d more", more))
	}
	switch {
	case len(affected) == 0:
		return text
	case p.Affects != "":
		return text + " (also affects " + strings.Join(affected, ", ") + ")"
	}
	return text + " (affects " + strings.Join(affected, ", ") + ")"
}

// String returns one line: "object: cause; next step".
func (p Problem) String() string {
	if p.Next == "" {
		return p.Summary()
	}
	return p.Summary() + "; " + p.Next
}

// Texts returns the line of each problem. It leaves out notes and zero values.
func Texts(all []Problem) (lines []string) {
	for _, p := range all {
		if !p.IsZero() && !p.Code.IsNote() {
			lines = append(lines, p.String())
		}
	}
	return lines
}
