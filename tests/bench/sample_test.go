package bench

import (
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"slices"
	"sync"
)

// sample is one measured value. It is stored as one line of the results file.
type sample struct {
	Chain   string  `json:"chain"`
	Measure string  `json:"measure"`
	Round   int     `json:"round"`
	Value   float64 `json:"value"`
	Unit    string  `json:"unit"` // "s", "B", "B/s", "cores"
}

// samples collects the results of a run in order. Each sample is written immediately, so that an interrupted run
// keeps its partial results. It is safe for concurrent use.
type samples struct {
	mu  sync.Mutex
	all []sample
	out io.Writer // receives the samples as JSON lines; may be nil
	err error     // the first error from writing to out
}

func (s *samples) add(chain, measure string, round int, value float64, unit string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	one := sample{Chain: chain, Measure: measure, Round: round, Value: value, Unit: unit}
	s.all = append(s.all, one)
	s.write(one)
}

// write appends a JSON line to the results file.
func (s *samples) write(line any) {
	if s.out == nil || s.err != nil {
		return
	}
	text, err := json.Marshal(line)
	if err == nil {
		_, err = s.out.Write(append(text, '\n'))
	}
	if err != nil {
		s.err = fmt.Errorf("write results: %w", err)
	}
}

// of returns the values for a chain and measure, sorted by round.
func (s *samples) of(chain, measure string) []float64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	var found []sample
	for _, one := range s.all {
		if one.Chain == chain && one.Measure == measure {
			found = append(found, one)
		}
	}
	slices.SortStableFunc(found, func(a, b sample) int { return cmp.Compare(a.Round, b.Round) })
	values := make([]float64, len(found))
	for i, one := range found {
		values[i] = one.Value
	}
	return values
}

// median returns the median of a measure's rounds, and false if there is none.
func (s *samples) median(chain, measure string) (float64, bool) {
	values := s.of(chain, measure)
	if len(values) == 0 {
		return 0, false
	}
	return median(values), true
}

// ratio returns the median of the per-round ratios of two chains. It returns false if they have no samples or
// different numbers of samples.
func (s *samples) ratio(chain, to, measure string) (float64, bool) {
	ratios := ratios(s.of(chain, measure), s.of(to, measure))
	if len(ratios) == 0 {
		return 0, false
	}
	return median(ratios), true
}

// measures returns the names of all measures in order of first appearance.
func (s *samples) measures() (names []string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, one := range s.all {
		if !slices.Contains(names, one.Measure) {
			names = append(names, one.Measure)
		}
	}
	return names
}

// chains returns the names of all chains in order of first appearance.
func (s *samples) chains() (names []string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, one := range s.all {
		if !slices.Contains(names, one.Chain) {
			names = append(names, one.Chain)
		}
	}
	return names
}

// unit returns the unit of a measure.
func (s *samples) unit(measure string) string {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, one := range s.all {
		if one.Measure == measure {
			return one.Unit
		}
	}
	return ""
}
