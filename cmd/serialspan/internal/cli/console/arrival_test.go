package console

import (
	"errors"
	"strings"
	"testing"

	"github.com/serialspan/serialspan/bridge/client"
)

func TestPipedInputArrived(t *testing.T) {
	answered := client.PortEvent{ToDevice: true, Lost: 7, Answered: true}
	lost := client.PortEvent{ToDevice: true, Lost: 1}
	unknown := client.PortEvent{ToDevice: true, Unknown: true}
	reopened := client.PortEvent{Unknown: true} // only output is missing
	crashed := client.PortEvent{Unknown: true, BothWays: true}

	for name, test := range map[string]struct {
		gaps         []client.PortEvent
		fails, warns bool
	}{
		"no gap":                     {},
		"a gap in the output":        {gaps: []client.PortEvent{reopened}},
		"answered":                   {gaps: []client.PortEvent{answered}, warns: true},
		"answered twice":             {gaps: []client.PortEvent{answered, reopened, answered}, warns: true},
		"the owner crashed":          {gaps: []client.PortEvent{crashed}, fails: true},
		"not answered":               {gaps: []client.PortEvent{lost}, fails: true},
		"lost, then answered":        {gaps: []client.PortEvent{lost, answered}, fails: true},
		"answered, then lost":        {gaps: []client.PortEvent{answered, lost}, fails: true},
		"answered, and unknown size": {gaps: []client.PortEvent{answered, unknown}, fails: true},
	} {
		t.Run(name, func(t *testing.T) {
			var stderr strings.Builder
			c := &console{device: &device{name: "board"}, messages: &messageWriter{to: &stderr}}
			c.count(20)
			for _, gap := range test.gaps {
				gap.Kind = client.PortGap
				c.note(gap)
				c.device.lost.ToDevice += gap.Lost
			}

			err := c.checkInputArrived()
			if errors.Is(err, client.Failed) != test.fails {
				t.Errorf("got the error %v, want a failure: %v", err, test.fails)
			}
			if strings.Contains(stderr.String(), "may have arrived") != test.warns {
				t.Errorf("stderr is %q, want a warning: %v", &stderr, test.warns)
			}
		})
	}
}
