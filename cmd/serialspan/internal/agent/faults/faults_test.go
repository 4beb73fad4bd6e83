package faults_test

import (
	"errors"
	"fmt"
	"reflect"
	"testing"

	"github.com/serialspan/serialspan/cmd/serialspan/internal/agent/faults"
	"github.com/serialspan/serialspan/mesh/problem"
)

func TestListKeepsCauseAndAdviceApart(t *testing.T) {
	const path = `/srv/a; "b/it's`
	plain := errors.New("cannot read " + path)
	advised := problem.Advise(plain, "remove "+path)
	cause, next := plain.Error(), "remove "+path

	for name, c := range map[string]struct {
		err  error
		want []problem.Problem
	}{
		"no advice":  {plain, []problem.Problem{{Cause: cause}}},
		"object":     {fmt.Errorf("open %s: %w", path, advised), []problem.Problem{{Object: "open " + path, Cause: cause, Next: next}}},
		"place":      {faults.At(path+":3: key", advised), []problem.Problem{{Object: path + ":3: key", Cause: cause, Next: next}}},
		"two causes": {fmt.Errorf("%w, %w", plain, advised), []problem.Problem{{Cause: cause + ", " + cause, Next: next}}},
		"escapes":    {problem.Advise(errors.New("a\n: b\n"), "c\x1b"), []problem.Problem{{Object: `a\n`, Cause: `b\n`, Next: `c\x1b`}}},
		"joined": {
			fmt.Errorf("publish: %w", errors.Join(advised, plain)),
			[]problem.Problem{{Object: "publish", Cause: cause, Next: next}, {Object: "publish", Cause: cause}},
		},
	} {
		if got := faults.List("", c.err); !reflect.DeepEqual(got, c.want) {
			t.Errorf("%s: got %#v, want %#v", name, got, c.want)
		}
	}
}
