package doctor

import (
	"testing"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/mesh/problem"
)

func TestLocalNetworkOfAMac(t *testing.T) {
	for name, status := range map[string]client.Status{
		"datagrams": {Counters: map[string]uint64{"send_errors": 1}},
		"gateway":   {ProblemDetails: []client.Problem{{Code: problem.GatewayAway}}},
	} {
		onMac, onLinux := checkLocalNetwork(facts{host: hostFacts{isMac: true}, status: status}), checkLocalNetwork(facts{status: status})
		if len(onMac) != 1 || len(onLinux) != 0 {
			t.Errorf("%s: a Mac has %v, and Linux %v; want a hint only on the Mac", name, onMac, onLinux)
		}
	}
	if have := checkLocalNetwork(facts{host: hostFacts{isMac: true}}); have != nil {
		t.Errorf("a healthy Mac has the findings %v, want none", have)
	}
}
