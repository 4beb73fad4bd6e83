// Package sample is the input of TestSelection, which checks which of these tests run.
package sample

import (
	"testing"

	"github.com/serialspan/serialspan/tests/scope"
)

func TestMain(m *testing.M) {
	scope.Restrict(scope.Plain)
	m.Run()
}

func TestDemo(*testing.T) {}

func TestNew(t *testing.T) {
	if !scope.IsShort() {
		t.Run("expensive", func(*testing.T) {})
	}
}
