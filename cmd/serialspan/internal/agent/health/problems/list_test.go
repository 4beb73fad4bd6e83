package problems_test

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/goleak"

	"github.com/serialspan/serialspan/cmd/serialspan/internal/agent/health/problems"
	"github.com/serialspan/serialspan/mesh/problem"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

func TestOrderAndHiding(t *testing.T) {
	of := func(code problem.Code, object string, subject problem.Subject, by ...problem.Subject) problem.Problem {
		return problem.Problem{Code: code, Object: object, Cause: "bad", Subject: subject, DependsOn: by, Affects: object}
	}

	for name, c := range map[string]struct {
		found []problem.Problem
		want  []string
	}{
		"the worst first": {
			[]problem.Problem{of(problem.DeviceBusy, "a", ""), {}, of(problem.ConfigInvalid, "b", ""), of(problem.DeviceSilent, "c", "")},
			[]string{"b: bad", "a: bad", "c: bad"},
		},
		"one subject": {
			[]problem.Problem{of(problem.DeviceUnplugged, "a", "lock"), of(problem.DeviceUnplugged, "b", "lock"), of(problem.RulePathMissing, "c", "lock")},
			[]string{"c: bad (also affects a, b)"},
		},
		"a chain": {
			[]problem.Problem{of(problem.NodeOffline, "shed", "shed", "relay"), of(problem.NodeOffline, "relay", "relay"), of(problem.DeviceBusy, "a", "", "gone", "shed")},
			[]string{"relay: bad (also affects shed, a)"},
		},
		"a circle hides nothing": {
			[]problem.Problem{of(problem.NodeOffline, "a", "a", "b"), of(problem.NodeOffline, "b", "b", "a")},
			[]string{"a: bad", "b: bad"},
		},
		"a note hides nothing": {
			[]problem.Problem{of(problem.NoteWebSocket, "a", "a"), of(problem.NodeOffline, "b", "", "a")},
			[]string{"b: bad"},
		},
	} {
		shown, _ := problems.New(problems.Config{Find: func() []problem.Problem { return c.found }}).Current()
		if have := problem.Texts(shown); !slices.Equal(have, c.want) {
			t.Errorf("%s: the problems are %q, want %q", name, have, c.want)
		}
	}
}

// A problem keeps its start time when its text changes. OnBegin and OnEnd are each called once for it.
func TestSinceBeginAndEnd(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		start := time.Now()
		var told []string
		list := problems.New(problems.Config{
			Find: func() (all []problem.Problem) {
				at := time.Since(start)
				if at >= 15*time.Second && at < 55*time.Second {
					all = append(all, problem.Newf(problem.NodeOffline, "shed", "off at %v", at).About("shed"), problem.New(problem.DeviceBusy, "hidden", "x").HiddenBy("shed"))
				}
				if at == 20*time.Second {
					all = append(all, problem.New(problem.DeviceBusy, "short", "x"))
				}
				return append(all, problem.New(problem.NoteWebSocket, "note", "x"))
			},
			OnBegin: func(p problem.Problem) {
				told = append(told, fmt.Sprintf("%s began at %v", p.Object, p.Since.Sub(start)))
			},
			OnEnd: func(p problem.Problem, lasted time.Duration) {
				told = append(told, fmt.Sprintf("%s lasted %v", p.Object, lasted))
			},
		})

		ctx, cancel := context.WithTimeout(t.Context(), 95*time.Second)
		defer cancel()
		var running sync.WaitGroup
		running.Go(func() { list.Run(ctx) })

		time.Sleep(45 * time.Second)
		shown, notes := list.Current()
		if d := problems.Details(shown); len(d) != 1 {
			t.Errorf("the problems after 45s are %+v, want one", d)
		} else if time.Duration(d[0].Since) != 25*time.Second || len(d[0].Hides) != 1 {
			t.Errorf("the problem after 45s is %+v, want it 25s old and hiding one other", d[0])
		}
		if len(notes) != 1 {
			t.Errorf("the notes after 45s are %+v, want one", notes)
		}

		running.Wait()
		if want := []string{"shed began at 20s", "shed lasted 40s"}; !slices.Equal(told, want) {
			t.Errorf("the callbacks were %q, want %q", told, want)
		}
	})
}
