// Package problems merges the problems that the parts of an agent report into one list. It sorts them,
// hides those that another problem explains, and tracks when each began.
//
// The agent calls Run, which starts no goroutine.
package problems

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"time"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/chans"
	"github.com/serialspan/serialspan/mesh/problem"
)

const (
	// poll is how often Run refreshes the list.
	poll = 10 * time.Second
	// settle is how long a problem must have lasted before Run reports it.
	settle = 5 * time.Second
)

// Config holds the arguments of New.
type Config struct {
	// Find returns the present problems and notes of all parts; required. Zero values are ignored.
	Find func() []problem.Problem
	// Confirm is called by Run after each refresh. It may use the network to verify the problems that
	// Find returned. If it returns true, Run refreshes the list again. Default: nothing is verified.
	Confirm func(context.Context) bool
	// OnBegin is called by Run for each problem that has lasted some seconds and is not hidden. It may be nil.
	OnBegin func(problem.Problem)
	// OnEnd is called by Run when a problem that was passed to OnBegin has ended. It receives the last
	// text of the problem. It may be nil.
	OnEnd func(p problem.Problem, lasted time.Duration)
}

// List holds the problems of one agent. It is safe for concurrent use.
type List struct {
	config Config

	mu    sync.Mutex // held during Find, so that an older result never replaces a newer one
	since map[key]time.Time
}

// key identifies a problem, even if its text changes.
type key struct {
	code            problem.Code
	object, affects string
	subject         problem.Subject
	repeat          int // number of earlier problems whose other key fields are the same
}

// entry is a problem as it was found.
type entry struct {
	problem.Problem
	key      key
	isHidden bool
}

// New returns a List that has seen no problem.
func New(config Config) *List { return &List{config: config} }

// Current returns the current problems, worst first, and the notes. It sets Since and Hides in each.
func (l *List) Current() (shown, notes []problem.Problem) {
	for _, e := range l.refresh() {
		switch {
		case e.isHidden:
		case e.Code.IsNote():
			notes = append(notes, e.Problem)
		default:
			shown = append(shown, e.Problem)
		}
	}
	return shown, notes
}

func (l *List) refresh() (all []entry) {
	l.mu.Lock()
	defer l.mu.Unlock()

	found := slices.DeleteFunc(slices.Clone(l.config.Find()), problem.Problem.IsZero)
	slices.SortStableFunc(found, func(a, b problem.Problem) int { return cmp.Compare(a.Code.Rank(), b.Code.Rank()) })

	now := time.Now()
	since := map[key]time.Time{}
	repeats := map[key]int{}
	for _, p := range found {
		first := key{code: p.Code, object: p.Object, affects: p.Affects, subject: p.Subject}
		k := first
		k.repeat = repeats[first]
		repeats[first]++
		p.Since = cmp.Or(p.Since, l.since[k], now)
		since[k] = p.Since
		all = append(all, entry{Problem: p, key: k})
	}

	l.since = since
	hide(all)
	return all
}

// hide marks each problem that another problem explains, and adds it to the Hides of its root cause.
// Problems that explain each other in a cycle all remain visible.
func hide(all []entry) {
	first := map[problem.Subject]int{}
	for i, e := range slices.Backward(all) {
		if e.Subject != "" && !e.Code.IsNote() {
			first[e.Subject] = i
		}
	}

	parent := func(i int) int {
		for _, subject := range append([]problem.Subject{all[i].Subject}, all[i].DependsOn...) {
			if at, ok := first[subject]; ok && at != i {
				return at
			}
		}
		return i
	}

	for i := range all {
		root := i
		for steps := 0; parent(root) != root && steps <= len(first); steps++ {
			root = parent(root)
		}
		if root != i && parent(root) == root {
			all[i].isHidden = true
			all[root].Hides = append(all[root].Hides, all[i].Problem)
		}
	}
}

// Run refreshes the list every ten seconds until ctx is done, and calls OnBegin and OnEnd. This keeps
// Since accurate to ten seconds, even if Current is never called.
func (l *List) Run(ctx context.Context) {
	tick := time.Tick(poll)
	var begun []entry
	for chans.Wait(ctx, tick) {
		all := l.refresh()
		if l.config.Confirm != nil && l.config.Confirm(ctx) {
			all = l.refresh()
		}
		if ctx.Err() == nil { // results from an agent that is shutting down are not meaningful
			begun = l.report(begun, all)
		}
	}
}

// report calls OnEnd and OnBegin, and returns the problems that have begun and not ended.
func (l *List) report(begun, all []entry) (lasting []entry) {
	others := map[key]entry{}
	for _, e := range all {
		others[e.key] = e
	}

	for _, before := range begun {
		if e, lasts := others[before.key]; lasts {
			delete(others, e.key)
			lasting = append(lasting, e)
		} else if l.config.OnEnd != nil {
			l.config.OnEnd(before.Problem, time.Since(before.Since))
		}
	}

	for _, e := range all {
		_, isNew := others[e.key]
		isReportable := !e.isHidden && !e.Code.IsNote()
		if !isNew || !isReportable || time.Since(e.Since) < settle {
			continue
		}
		lasting = append(lasting, e)
		if l.config.OnBegin != nil {
			l.config.OnBegin(e.Problem)
		}
	}
	return lasting
}

// Details converts problems to the type of the control API.
func Details(all []problem.Problem) (details []client.Problem) {
	for _, p := range all {
		d := client.Problem{
			Code:    p.Code,
			Object:  p.Object,
			Cause:   p.Cause,
			Next:    p.Next,
			Actions: p.Actions,
			Device:  p.Device,
			Summary: p.Summary(),
			Affects: p.Affected(),
			Hides:   Details(p.Hides),
		}
		if !p.Since.IsZero() {
			d.Since = client.Seconds(time.Since(p.Since))
		}
		details = append(details, d)
	}
	return details
}
