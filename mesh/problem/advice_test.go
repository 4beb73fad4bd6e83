package problem_test

import (
	"errors"
	"fmt"
	"io"
	"testing"

	"github.com/serialspan/serialspan/mesh/problem"
)

func TestFromError(t *testing.T) {
	advised := problem.Advise(io.EOF, `delete /a; "b`)
	for name, test := range map[string]struct {
		err         error
		cause, next string
	}{
		"nil":            {problem.Advise(nil, "retry"), "", ""},
		"without advice": {errors.New("open /a; b: denied"), "open /a; b: denied", ""},
		"wrapped":        {fmt.Errorf(`read /a; "b: %w`, advised), `read /a; "b: EOF`, `delete /a; "b`},
		"advised twice":  {problem.Advise(advised, "restart"), `EOF; delete /a; "b`, "restart"},
		"appended to":    {fmt.Errorf("%w (twice)", advised), `EOF; delete /a; "b (twice)`, ""},
	} {
		p := problem.FromError(problem.StateDamaged, "", test.err)
		if p.Cause != test.cause || p.Next != test.next || p.IsZero() != (test.err == nil) {
			t.Errorf("%s: got %#v, want the cause %q and the next step %q", name, p, test.cause, test.next)
		}
	}
	if !errors.Is(advised, io.EOF) {
		t.Error("an advised error does not wrap its cause")
	}
}
