package health

import (
	"testing"
	"time"

	"github.com/serialspan/serialspan/cmd/serialspan/internal/agent/consumer/waits"
	"github.com/serialspan/serialspan/mesh/problem"
)

func TestGapsWithAKnownCauseAreLeftOut(t *testing.T) {
	var gaps []problem.Problem
	for _, name := range []string{"slow", "unexplained"} {
		gaps = append(gaps, problem.Problem{Code: problem.DeviceLosingData, Object: "device " + name, Device: name})
	}
	thinLinks := []problem.Problem{{Code: problem.PathThin, Object: "device slow"}}

	if got := unexplainedGaps(gaps, thinLinks); len(got) != 1 || got[0].Device != "unexplained" {
		t.Errorf("the problems are %v, want only that of the device unexplained", got)
	}
}

func TestOutageIsTheLongestWaitForADevice(t *testing.T) {
	waiting := []waits.Wait{{Key: waits.Key{Device: "lock@shed"}, For: time.Minute}, {Key: waits.Key{Device: "lock"}, For: time.Second}}
	if got := outagesOf(waiting); len(got) != 1 || got["lock"] != time.Minute {
		t.Errorf("the outages are %v, want one minute for lock", got)
	}
}
