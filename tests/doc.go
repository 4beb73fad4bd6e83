// Package tests has the whole-program tests: the real bin/serialspan, on one
// machine and across several hosts, with real clients; and the rules of the
// house that no compiler checks. There is no code here but in tests.
//
// A test whose first statement is t.Parallel() runs beside others, on a loaded machine. A test
// that bounds a time to a few seconds leaves that out, and runs alone.
package tests
