package use_test

import (
	"testing"

	"go.uber.org/goleak"

	"github.com/serialspan/serialspan/tests/scope"
)

func TestMain(m *testing.M) {
	scope.OmitFullSize()
	goleak.VerifyTestMain(m)
}
