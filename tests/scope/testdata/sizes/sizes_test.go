// Package sizes is the input of TestSelection, which checks which of these tests run.
package sizes

import (
	"testing"

	"github.com/serialspan/serialspan/tests/scope"
)

func TestMain(m *testing.M) {
	scope.OmitFullSize()
	scope.Omit("TestBusy")
	m.Run()
}

func TestFleet(t *testing.T) {
	scope.IsShort() // lets Go's test cache notice the variable
	for _, size := range []string{"small", "large"} {
		if !scope.HasCase(t, size == "small") {
			continue
		}
		t.Run(size, func(t *testing.T) {
			if name := scope.BaseName(t); name != "TestFleet/"+size {
				t.Errorf("the base name is %s", name)
			}
		})
	}
}

func TestFleetAtFullSize(t *testing.T) { TestFleet(t) }

func TestBusy(t *testing.T) {}
