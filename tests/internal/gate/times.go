package main

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"
)

// slowest is the number of slow tests that printTimes lists.
const slowest = 20

// timed records how long a phase, job or test took.
type timed struct {
	name      string
	took      time.Duration
	processor time.Duration // total CPU time; not measured for individual tests
}

// timedPhase holds the timing of a finished phase and its jobs.
type timedPhase struct {
	timed
	jobs []timed
}

func (r *report) phaseEnded(name string, took time.Duration, jobs []timed) {
	p := timedPhase{timed{name: name, took: took}, jobs}
	for _, j := range jobs {
		p.processor += j.processor
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.phases = append(r.phases, p)
}

// printJobs prints the timing of each job, sorted by CPU time within each phase.
func (r *report) printJobs() {
	if len(r.phases) == 0 {
		return
	}
	fmt.Fprintln(r.out, "\nJobs, seconds of wall time and of processor time:")
	for _, p := range r.phases {
		slices.SortStableFunc(p.jobs, func(a, b timed) int { return cmp.Compare(b.processor, a.processor) })
		for _, j := range p.jobs {
			fmt.Fprintf(r.out, "%6.0f %6.1f  %s: %s\n", j.took.Seconds(), j.processor.Seconds(), p.name, j.name)
		}
	}
}

// printTimes prints the timing of each phase, and the slowest tests. earlier lists phases that ran before the gate
// started, such as "make lint=42s,make test=3m". took is the gate's total wall time, which cannot be summed from
// the phases because they overlap.
func (r *report) printTimes(earlier string, took time.Duration) {
	fmt.Fprintln(r.out, "\nPhases, minutes of wall time and of processor time:")
	for phase := range strings.SplitSeq(earlier, ",") {
		name, text, _ := strings.Cut(phase, "=")
		if length, err := time.ParseDuration(text); err == nil {
			took += length
			fmt.Fprintf(r.out, "%6.1f %6s  %s\n", length.Minutes(), "", name)
		}
	}
	for _, p := range r.phases {
		fmt.Fprintf(r.out, "%6.1f %6.1f  %s\n", p.took.Minutes(), p.processor.Minutes(), p.name)
	}
	fmt.Fprintf(r.out, "%6.1f %6s  in all\n\nSlowest tests, seconds:\n", took.Minutes(), "")
	slices.SortStableFunc(r.tests, func(a, b timed) int { return cmp.Compare(b.took, a.took) })
	for _, t := range r.tests[:min(slowest, len(r.tests))] {
		fmt.Fprintf(r.out, "%6.0f  %s\n", t.took.Seconds(), t.name)
	}
}
