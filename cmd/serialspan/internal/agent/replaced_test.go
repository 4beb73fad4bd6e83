package agent_test

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/bridge/profile"
	"github.com/serialspan/serialspan/configs"
	"github.com/serialspan/serialspan/mesh/meshtest"
	"github.com/serialspan/serialspan/registry"
)

// TestNamePassesToSecondAdapter gives a meter's USB port to a second adapter, and plugs the first into the
// next port. The site and its hub must record both serial numbers, and report a problem until the user
// decides. A power cut must undo neither the problem nor the decision.
func TestNamePassesToSecondAdapter(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const first, second = "A53X7K", "B77Q2M"
		var present atomic.Pointer[[]profile.Candidate]
		plug := func(serials ...string) {
			var all []profile.Candidate
			for i, serial := range serials {
				hardware := registry.Hardware{VID: "0403", PID: "6001", Serial: serial, Port: fmt.Sprint("1-", i+1)}
				all = append(all, profile.Candidate{Path: fmt.Sprint("/dev/ttyNONE", i), Hardware: hardware})
			}
			present.Store(&all)
			time.Sleep(time.Minute)
		}
		plug(first)

		f := newClusterFixture(t, meshtest.Link{Delay: 10 * time.Millisecond})
		hub := f.start(&node{name: "hub", change: func(c *configs.Config) { c.Mesh.Hub = true }})
		shed := f.start(&node{
			name: "shed", join: []string{hub.addr.String()},
			discover: func() ([]profile.Candidate, error) { return *present.Load(), nil },
			change: func(c *configs.Config) {
				c.Devices.Rules = []configs.Rule{{Match: profile.Match{VID: "0403"}, Name: "{{.Node}}-meter"}}
			},
		})

		cutPower := func() {
			synctest.Wait()
			disk := t.TempDir() // snapshot the state before the agent can write anything at shutdown
			if err := os.CopyFS(disk, os.DirFS(shed.dir)); err != nil {
				t.Fatal(err)
			}
			files, _ := filepath.Glob(filepath.Join(disk, "*"))
			for _, file := range files {
				if err := os.Chmod(file, 0o700); err != nil {
					t.Fatal(err)
				}
			}
			shed.crash()
			shed.dir = disk
			f.start(shed)
			time.Sleep(time.Minute)
		}
		time.Sleep(time.Minute)

		plug(second)
		cutPower()
		plug(second, first)
		for _, n := range []*node{shed, hub} {
			events := slices.DeleteFunc(n.Events(0), func(e client.Event) bool { return e.Kind != client.EventReplaced })
			if want := second + " (0403:6001) replaced " + first; len(events) != 1 || !strings.Contains(events[0].Text, want) {
				t.Errorf("%s has the events %+v, want one with %q", n.name, events, want)
			}
			if got, want := problems(n), "serialspan publish shed-meter-2 --name shed-meter"; len(got) != 1 || !strings.Contains(got[0], want) {
				t.Errorf("%s has the problems %q, want one with %q", n.name, got, want)
			}
		}

		if _, err := shed.Publish(t.Context(), client.PublishRequest{Port: "shed-meter-2", Name: "shed-meter"}); err != nil {
			t.Fatalf("follow the advice: %v", err)
		}
		time.Sleep(2 * time.Second) // let the event journal notice the replacement
		cutPower()
		for _, n := range []*node{shed, hub} {
			if found, err := n.Resolve("shed-meter"); err != nil || found.Device.Hardware.Serial != first {
				t.Errorf("on %s the meter is %q with error %v, want %s", n.name, found.Device.Hardware.Serial, err, first)
			}
			events := slices.DeleteFunc(n.Events(0), func(e client.Event) bool { return e.Kind != client.EventReplaced || e.Device != "shed-meter" })
			if n == shed && len(events) != 2 {
				t.Errorf("the meter has the events %+v, want both moves of its name", events)
			}
			if got := problems(n); len(got) > 0 {
				t.Errorf("%s still has the problems %q, want none", n.name, got)
			}
		}
	})
}
