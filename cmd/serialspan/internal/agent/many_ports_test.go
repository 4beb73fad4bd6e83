package agent_test

import (
	"fmt"
	"io"
	"strings"
	"sync"
	"testing"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/bridge/publish"
	"github.com/serialspan/serialspan/tests/wait"
)

// A program opens 100 devices at the same moment, and keeps them all open. Each must open and carry data.
func TestHundredConcurrentOpens(t *testing.T) {
	const meters = 100
	var rules []string
	for i := range meters {
		rules = append(rules, fmt.Sprintf("{match: {path: /dev/ttyNONE%d}, name: meter%d}", i, i))
	}
	host := newLoopbackFixture(t, base+"devices: {publish: listed, rules: ["+strings.Join(rules, ", ")+"]}\n")
	host.open = func(spec publish.PortSpec) (publish.Port, error) {
		spec.Path = stickPath // the only path that newEcho opens
		return newEcho(spec)
	}
	host.exists = func(string) bool { return true }
	host.start()
	wait.Until(t, "all meters to be published", func() bool { return len(host.Devices()) == meters })

	var opening sync.WaitGroup
	for i := range meters {
		opening.Go(func() {
			port, err := host.ctl.OpenPort(t.Context(), fmt.Sprint("meter", i), client.PortOptions{})
			if err != nil {
				t.Error(err)
				return
			}
			wait.CloseIfHung(t, "a port", port)
			t.Cleanup(func() { port.Close() })

			if _, err := port.Write([]byte{byte(i)}); err != nil {
				t.Error(err)
			}
			got := make([]byte, 1)
			if _, err := io.ReadFull(port, got); err != nil || got[0] != byte(i) {
				t.Errorf("echo of meter %d: got %d and error %v, want its number", i, got[0], err)
			}
		})
	}
	opening.Wait()
}
