package problem

import (
	"errors"
	"fmt"
	"strings"
)

// Adviser is an error that knows what the user should do. Unless its Advice is empty, its text ends with "; " and
// that advice.
type Adviser interface {
	error
	Advice() string
}

// Advise returns an Adviser that wraps cause, and has the text "cause; next". If cause is nil or next is empty, Advise
// returns cause.
func Advise(cause error, next string) error {
	if cause == nil || next == "" {
		return cause
	}
	return &advisedError{cause: cause, next: next}
}

type advisedError struct {
	cause error
	next  string
}

func (e *advisedError) Error() string  { return fmt.Sprintf("%v; %s", e.cause, e.next) }
func (e *advisedError) Unwrap() error  { return e.cause }
func (e *advisedError) Advice() string { return e.next }

// FromError creates a problem whose cause is err. The next step is the advice of the outermost Adviser, unless a
// wrapper has appended something to it. If err is nil, FromError returns the zero Problem.
func FromError(code Code, object string, err error) Problem {
	if err == nil {
		return Problem{}
	}

	p := Problem{Code: code, Object: object, Cause: err.Error()}
	if adviser, ok := errors.AsType[Adviser](err); ok && adviser.Advice() != "" {
		if cause, ok := strings.CutSuffix(p.Cause, "; "+adviser.Advice()); ok {
			p.Cause, p.Next = cause, adviser.Advice()
		}
	}
	return p
}
