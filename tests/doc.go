// Package tests has the whole-program tests: the real program, on one
// machine and across several hosts, with real clients. README.md lists the files by subject.
//
// A test whose first statement is t.Parallel() runs beside others, on a loaded machine. A test
// that bounds a time to a few seconds leaves that out, and runs alone.
// A test runs for each change only if tests/internal/gate/quick.go lists it.
package tests
