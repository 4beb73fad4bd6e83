package seeds_test

import (
	"fmt"
	"slices"
	"testing"

	"github.com/serialspan/serialspan/tests/scope"
	"github.com/serialspan/serialspan/tests/seeds"
)

// recorder is a fake testing.TB that can fail without failing the real test.
type recorder struct {
	testing.TB
	failed  bool
	cleanup func()
	logged  string
}

func (r *recorder) Failed() bool                    { return r.failed }
func (r *recorder) Cleanup(f func())                { r.cleanup = f }
func (r *recorder) Logf(format string, args ...any) { r.logged = fmt.Sprintf(format, args...) }

func set(t *testing.T, soak, seed string) {
	t.Setenv("SERIALSPAN_SOAK", soak)
	t.Setenv("SERIALSPAN_SEED", seed)
}

func TestFew(t *testing.T) {
	set(t, "", "")
	t.Setenv(scope.AllVariable, "")
	want := []uint64{1, 2, 3, 4, 5}
	if got := slices.Collect(seeds.Few(t, 5)); !slices.Equal(got, want[:2]) {
		t.Errorf("a plain go test has the seeds %v, want %v", got, want[:2])
	}

	t.Setenv(scope.AllVariable, "1")
	if testing.Short() {
		want = want[:2]
	}
	if got := slices.Collect(seeds.Few(t, 5)); !slices.Equal(got, want) {
		t.Errorf("the gate has the seeds %v, want %v", got, want)
	}

	set(t, "3", "")
	if a, b := slices.Collect(seeds.Few(t, 5)), slices.Collect(seeds.Few(t, 5)); len(a) != 15 || a[0] == b[0] {
		t.Errorf("two soaks have the seeds %v and %v, want 15 fresh ones each", a, b)
	}

	set(t, "3", "0")
	if got := slices.Collect(seeds.Few(t, 5)); !slices.Equal(got, []uint64{0}) {
		t.Errorf("seeds with SERIALSPAN_SEED=0 = %v, want only 0", got)
	}
}

func TestOneSeedForATest(t *testing.T) {
	set(t, "1", "")
	a, b, other := seeds.One(t), seeds.One(t), seeds.One(&recorder{TB: t})
	if a != b || a == other {
		t.Errorf("soak seeds = %d and %d for one test and %d for another, want only the first two equal", a, b, other)
	}
}

func TestFailureNamesItsSeed(t *testing.T) {
	set(t, "", "")
	r := &recorder{TB: t}
	for seed := range seeds.Few(r, 20) {
		r.failed = seed == 3
	}
	if r.cleanup(); r.logged != "repeat with SERIALSPAN_SEED=3" {
		t.Errorf("Few logged %q, want a hint to repeat with seed 3", r.logged)
	}

	r = &recorder{TB: t}
	seeds.One(r)
	r.failed = true
	if r.cleanup(); r.logged != "repeat with SERIALSPAN_SEED=1" {
		t.Errorf("One logged %q, want a hint to repeat with seed 1", r.logged)
	}
}
