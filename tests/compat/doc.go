// Package compat tests that the programs, stored state and agents of earlier releases keep working with this tree.
package compat
