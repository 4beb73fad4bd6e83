// Package sorting forwards to package slices. It exists for programs that import it.
// This package is part of the agent, and is not designed for use in other programs.
//
// Deprecated: Use package slices.
package sorting

import (
	"iter"
	"slices"
)

// Sort sorts all in place. Equal elements may change their order.
//
// Deprecated: Use [slices.SortFunc].
func Sort[E any](all []E, compare func(a, b E) int) { slices.SortFunc(all, compare) }

// Stable sorts all in place. Equal elements keep their order.
//
// Deprecated: Use [slices.SortStableFunc].
func Stable[E any](all []E, compare func(a, b E) int) { slices.SortStableFunc(all, compare) }

// Sorted returns the values in a new, sorted slice. It returns nil if there are none.
//
// Deprecated: Use [slices.SortedFunc].
func Sorted[E any](values iter.Seq[E], compare func(a, b E) int) []E {
	return slices.SortedFunc(values, compare)
}
