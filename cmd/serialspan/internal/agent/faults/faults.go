// Package faults converts errors that name their own object, in the form "verb object: cause", into problems. The
// next step always comes from a problem.Adviser, never from the text.
package faults

import (
	"errors"
	"strings"

	"github.com/serialspan/serialspan/mesh/problem"
	"github.com/serialspan/serialspan/registry/naming"
)

// At returns an error with the text "object: err". Use it for an object that contains ": ", such as "FILE:LINE: KEY".
func At(object string, err error) error { return &objectError{object: object, err: err} }

type objectError struct {
	object string
	err    error
}

func (e *objectError) Error() string { return e.object + ": " + e.err.Error() }
func (e *objectError) Unwrap() error { return e.err }

// Of is like problem.FromError, but takes the object from err. Unless At has created err, the object is the text
// before the first ": ".
func Of(code problem.Code, err error) problem.Problem {
	if at, ok := err.(*objectError); ok {
		return problem.FromError(code, at.object, at.err)
	}

	p := problem.FromError(code, "", err)
	if object, cause, _ := strings.Cut(p.Cause, ": "); cause != "" {
		p.Object, p.Cause = object, cause
	}
	return p
}

// List is like Of, but returns a problem for each error that errors.Join has combined. A wrapper's prefix applies to
// each of them. err must not be nil.
func List(code problem.Code, err error) (all []problem.Problem) {
	for _, one := range separate(err) {
		all = append(all, Printable(Of(code, one)))
	}
	return all
}

// separate undoes errors.Join, also below wrappers that only add a prefix.
func separate(err error) (all []error) {
	if joined, ok := err.(interface{ Unwrap() []error }); ok {
		if errors.Join(joined.Unwrap()...).Error() != err.Error() { // one sentence with several %w
			return []error{err}
		}
		for _, one := range joined.Unwrap() {
			all = append(all, separate(one)...)
		}
		return all
	}

	inner := errors.Unwrap(err)
	if inner == nil {
		return []error{err}
	}
	parts := separate(inner)
	object, isPrefix := strings.CutSuffix(err.Error(), ": "+inner.Error())
	if len(parts) == 1 || !isPrefix {
		return []error{err}
	}
	for _, one := range parts {
		all = append(all, At(object, one))
	}
	return all
}

// Printable returns p with its object, cause and next step escaped by naming.Printable.
func Printable(p problem.Problem) problem.Problem {
	p.Object = naming.Printable(p.Object)
	p.Cause = naming.Printable(p.Cause)
	p.Next = naming.Printable(p.Next)
	return p
}
