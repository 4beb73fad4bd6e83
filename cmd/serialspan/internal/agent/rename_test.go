package agent_test

import (
	"io"
	"os"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/configs"
	"github.com/serialspan/serialspan/mesh/meshtest"
	"github.com/serialspan/serialspan/tests/scope"
)

// Both hosts record a rename, and the device keeps its events and statistics, even across restarts. Resolving the
// old name returns an error with the new one.
func TestRename(t *testing.T) {
	for _, how := range []string{"by command", "by a rule", "by a rule, while the agent is stopped"} {
		if !scope.HasCase(t, how == "by a rule") {
			continue
		}
		t.Run(how, func(t *testing.T) { synctest.Test(t, func(t *testing.T) { renameStick(t, how) }) })
	}
}

func TestRenameAtFullSize(t *testing.T) { TestRename(t) }

func renameStick(t *testing.T, how string) {
	f, s := newClusterFixture(t, meshtest.Link{Delay: 10 * time.Millisecond}), newStick()
	garage := s.node("garage", nil)
	garage.clock = (&hostClock{hasBattery: true}).boot()
	s.plug("garage") // plug in before the start, to avoid an event for a new device
	f.start(garage)
	server := f.start(&node{name: "server", join: []string{garage.addr.String()}, clock: (&hostClock{hasBattery: true}).boot()})
	f.net.WaitFor(5*time.Second, "the server to resolve the stick", server.resolves("stick"))

	queries := []string{"stick", "stick@garage", "stick@" + garage.Status().ID.String()}
	for _, query := range queries {
		port, err := server.use(t.Context(), query)
		if err != nil {
			t.Fatal(err)
		}
		if _, err := io.WriteString(port, "word"); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Minute)
		port.Close()
		time.Sleep(time.Second) // let the owner process the close
	}
	for _, at := range []string{"", "garage"} {
		s.plug(at)
		time.Sleep(10 * time.Minute)
	}

	rules := garage.change
	edited := func(c *configs.Config) { rules(c); c.Devices.Rules[0].Name = "door" }
	switch how {
	case "by command":
		if _, err := garage.Publish(t.Context(), client.PublishRequest{Port: "stick", Name: "door"}); err != nil {
			t.Fatal(err)
		}
	case "by a rule":
		garage.change = edited
		garage.ReloadNow()
	default:
		garage.stop()
		garage.change = edited
		f.start(garage)
	}
	time.Sleep(time.Minute)

	if r, err := server.Timeline(t.Context(), "door"); err != nil || !strings.HasSuffix(how, "stopped") && slices.Max(r.Hour.ToDevice) == 0 {
		t.Errorf("the last hour has no traffic: %+v, %v", r.Hour, err)
	}

	for _, when := range []string{"at once", "after a restart"} {
		for _, n := range []*node{garage, server} {
			own := slices.DeleteFunc(n.Events(0), func(e client.Event) bool { return e.Device != "door" || e.Code != "" })
			if n == server { // gossip may withdraw the old name before it brings the new one
				own = slices.DeleteFunc(own, func(e client.Event) bool { return e.Kind == client.EventWithdrawn || e.Kind == client.EventPublished })
			}
			if want := []client.EventKind{client.EventUnplugged, client.EventBack, client.EventRenamed}; !slices.Equal(kinds(own), want) {
				t.Errorf("%s: %s has the events %v, want %v", when, n.name, kinds(own), want)
			}
			for _, name := range []string{"door", "stick"} {
				r, err := n.Timeline(t.Context(), name)
				if renames := slices.DeleteFunc(r.Events, func(e client.Event) bool { return e.Former != "stick" }); err != nil || len(renames) != 1 {
					t.Fatalf("%s: on %s, the timeline of %s has the renames %+v, %v; want one", when, n.name, name, renames, err)
				}
				if hasDay := strings.ContainsRune(r.Day.States, client.DayAway); hasDay != (name == "door") {
					t.Errorf("%s: on %s, %s has the states %s; want the unplugged period only under the new name", when, n.name, name, r.Day.States)
				}
			}
		}

		for _, query := range queries {
			if _, err := server.Resolve(query); err == nil || !strings.Contains(err.Error(), `renamed to "`+strings.Replace(query, "stick", "door", 1)+`"`) {
				t.Errorf("%s: resolve %s: got %v, want an error with the new name", when, query, err)
			}
		}

		for _, n := range []*node{garage, server} {
			n.stop()
			f.start(n)
			time.Sleep(time.Minute)
		}
	}
}

// If the events file contains only zeros, the agent records that it was damaged.
func TestZeroedEvents(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newClusterFixture(t, meshtest.Link{})
		edge := f.start(&node{name: "edge"})
		time.Sleep(time.Second)
		edge.stop()
		if err := os.WriteFile(eventsFile(edge), make([]byte, 4096), 0o600); err != nil {
			t.Fatal(err)
		}
		if all := f.start(edge).Events(0); !slices.ContainsFunc(all, func(e client.Event) bool { return e.Code == "state-damaged" }) {
			t.Errorf("the events are %+v, want one with the code state-damaged", all)
		}
	})
}
