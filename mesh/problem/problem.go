// Package problem defines the type with which each component of an agent reports an ongoing fault. It also
// lists all problem codes.
//
// Each component returns its current problems on request. The agent sorts them, records when each began,
// and hides the problems that are caused by another problem.
package problem

import (
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"
)

// Problem is an ongoing fault, or an informational note. The zero value means that there is no problem.
type Problem struct {
	Code Code
	// Object names the faulty thing, such as "device lock", "attachment 127.0.0.1:6638" or "FILE:LINE:
	// KEY". It stays the same while the problem lasts.
	Object string
	Cause  string
	Next   string // what the user should do
	// Actions lists the remedies in Next that this host's control API can perform.
	Actions []Action
	// Device is the name or query of the device concerned, if Object does not name exactly one.
	Device string
	// Location replaces Object when a ConfigInvalid problem is sent to another host. It quotes nothing
	// from the configuration file.
	Location string
	// Since is when the problem began, with a monotonic clock reading. If it is zero, the agent uses the
	// time at which it first saw the problem.
	Since time.Time

	// Subject identifies the thing that is broken. If several problems have the same Subject, the first in
	// the order of codes hides the others. A problem without a Subject hides nothing.
	Subject Subject
	// DependsOn lists the subjects that may be the cause of this problem. A problem with one of these
	// subjects hides this problem.
	DependsOn []Subject
	// Affects names the attachment or program that this problem affects. If another problem hides this
	// one, that problem's text mentions the name.
	Affects string
	// Hides lists the problems that are hidden because this problem causes them. The agent fills it in.
	Hides []Problem
}

// Action is a remedy that a call to the control API can perform. The user must confirm it, since it may be
// appropriate only under a condition that Problem.Next states.
type Action struct {
	Kind string `json:"kind"`           // "accept", "accept-board" or "remove-node"; ignore unknown kinds
	Name string `json:"name,omitempty"` // for "accept": NAME@NODEID or LABELS@NODEID
	Node string `json:"node,omitempty"` // for "remove-node": the full NodeID
}

// Subject identifies a thing that can be broken. It is never shown to users.
type Subject string

// OfNode is the subject of a member that cannot be reached. id is its NodeID.
func OfNode(id fmt.Stringer) Subject { return Subject("node " + id.String()) }

// OfDevice is the subject of a device that cannot be used. name is NAME for a device of this host, and
// NAME@NODEID for any other.
func OfDevice(name string) Subject { return Subject("device " + name) }

// OfRule is the subject of a rule whose stick is missing. index is the rule's index in devices.rules.
func OfRule(index int) Subject { return Subject("rule " + strconv.Itoa(index)) }

// OfName is the subject of a name that several devices have.
func OfName(name string) Subject { return Subject("name " + name) }

// Membership is the subject of problems with this host's membership in the cluster.
const Membership Subject = "membership"

// separatorOrQuoted matches "; ", or a string that is quoted by %q or for a shell.
var separatorOrQuoted = regexp.MustCompile(`; |\B"(\\.|[^"\\])*"|\B'([^']|'\\'')*'\B`)

// New creates a problem from a text of the form "cause; next step", which is also the form of our errors.
// The last "; " outside quotes separates the two parts. If text is empty, New returns the zero Problem.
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

// Newf is like New, but formats the text with fmt.Sprintf.
func Newf(code Code, object, format string, args ...any) Problem {
	return New(code, object, fmt.Sprintf(format, args...))
}

// IsZero reports whether p represents the absence of a problem.
func (p Problem) IsZero() bool { return p.Code == "" && p.Cause == "" }

// OrNext returns p with Next set to next, unless p already has a next step or is zero.
func (p Problem) OrNext(next string) Problem {
	if p.Next == "" && !p.IsZero() {
		p.Next = next
	}
	return p
}

// About returns p with Subject set to subject.
func (p Problem) About(subject Subject) Problem {
	p.Subject = subject
	return p
}

// HiddenBy returns p with subjects appended to DependsOn.
func (p Problem) HiddenBy(subjects ...Subject) Problem {
	p.DependsOn = slices.Concat(p.DependsOn, subjects)
	return p
}

// Affected returns the attachments and programs that are affected by the problems that p hides. It omits
// duplicates and p.Affects.
func (p Problem) Affected() (all []string) {
	for _, hidden := range p.Hides {
		if name := hidden.Affects; name != "" && name != p.Affects && !slices.Contains(all, name) {
			all = append(all, name)
		}
	}
	return all
}

// maxAffected is the maximum number of attachments and programs that Summary lists.
const maxAffected = 8

// Summary returns "object: cause", followed by the result of Affected in parentheses if it is not empty.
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

// Texts returns the String of each problem. It leaves out notes and zero values.
func Texts(all []Problem) (lines []string) {
	for _, p := range all {
		if !p.IsZero() && !p.Code.IsNote() {
			lines = append(lines, p.String())
		}
	}
	return lines
}
