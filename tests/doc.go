// Package tests contains the end-to-end tests that need only Go, and the other tests of the demo. They share one
// package, so that make test builds the program and links a test binary only once.
//
// The remaining end-to-end tests are in folders by subject, which README.md lists.
package tests
