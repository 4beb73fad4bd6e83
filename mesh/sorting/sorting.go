// Package sorting sorts slices of any type with one copy of the algorithm. Use it instead of
// slices.SortFunc and its relatives.
//
// For those, the compiler copies the whole algorithm for each type of element. In this program the
// copies took 0.5 MB. The functions here call package sort, which exists only once. They cost up to
// three small allocations a call.
//
// Each function takes compare as slices.SortFunc does: the result is negative if a comes before b.
package sorting

import (
	"iter"
	"slices"
	"sort"
)

// Sort sorts all in place. Equal elements may change their order.
func Sort[E any](all []E, compare func(a, b E) int) {
	sort.Slice(all, func(i, j int) bool { return compare(all[i], all[j]) < 0 })
}

// Stable sorts all in place. Equal elements keep their order.
func Stable[E any](all []E, compare func(a, b E) int) {
	sort.SliceStable(all, func(i, j int) bool { return compare(all[i], all[j]) < 0 })
}

// Sorted returns the values in a new, sorted slice. It returns nil if there are none.
func Sorted[E any](values iter.Seq[E], compare func(a, b E) int) []E {
	all := slices.Collect(values)
	Sort(all, compare)
	return all
}
