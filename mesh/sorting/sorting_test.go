package sorting_test

import (
	"cmp"
	"slices"
	"testing"

	"pgregory.net/rapid"

	"github.com/serialspan/serialspan/mesh/sorting"
)

// Sorted and Stable must give the same results as their counterparts in package slices.
func TestSameAsSlices(t *testing.T) {
	byLastDigit := func(a, b int) int { return a%10 - b%10 }
	rapid.Check(t, func(t *rapid.T) {
		n := rapid.IntRange(0, 100).Draw(t, "length") // include long slices, since even an unstable sort is stable on short ones
		numbers := rapid.SliceOfN(rapid.IntRange(0, 999), n, n).Draw(t, "numbers")
		values := slices.Values(numbers)
		if got, want := sorting.Sorted(values, cmp.Compare), slices.Sorted(values); !slices.Equal(got, want) {
			t.Errorf("Sorted returns %v, want %v", got, want)
		}
		want := slices.SortedStableFunc(values, byLastDigit)
		if sorting.Stable(numbers, byLastDigit); !slices.Equal(numbers, want) {
			t.Errorf("Stable makes %v, want %v", numbers, want)
		}
	})
}
