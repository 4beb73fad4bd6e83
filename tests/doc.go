// Package tests contains the end-to-end tests, which run the real binary with real clients on one or more hosts.
// README.md lists the files by subject.
//
// A test whose first statement is t.Parallel() runs alongside others on a loaded machine. Tests with time limits
// of a few seconds omit that call and run alone. Only the tests listed in tests/internal/gate/quick.go run for
// every change.
package tests
