package agent_test

import (
	"errors"
	"regexp"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/bridge/profile"
	"github.com/serialspan/serialspan/bridge/publish"
	"github.com/serialspan/serialspan/configs"
	"github.com/serialspan/serialspan/mesh/meshtest"
)

// attaching returns a change of the configuration that attaches devices. The sockets are never created.
func attaching(devices ...string) func(*configs.Config) {
	return func(c *configs.Config) {
		for _, name := range devices {
			c.Attachments = append(c.Attachments, client.AttachmentSpec{Device: name, Unix: client.File{Link: "/nowhere/" + name}})
		}
	}
}

// advisedAccepts returns the argument of each accept command in a host's status, in order.
func advisedAccepts(n *node) (queries []string) {
	for _, m := range regexp.MustCompile(`serialspan accept (\w[\w@]*)`).FindAllStringSubmatch(strings.Join(n.Status().Problems, "\n"), -1) {
		queries = append(queries, m[1])
	}
	return queries
}

// acceptWithoutLoss runs accept, and checks that it has nothing to say about weaker settings.
func acceptWithoutLoss(t *testing.T, n *node, query string) {
	t.Helper()
	if got, err := n.Accept(query); err != nil || len(got.Notes) > 0 {
		t.Fatalf("accept %s on %s: got the notes %q and the error %v, want neither", query, n.name, got.Notes, err)
	}
}

// acceptLoss runs accept, and checks that it names a loss that it accepts, and says how to restore the setting.
func acceptLoss(t *testing.T, n *node, query, loss, restore string) {
	t.Helper()
	got, err := n.Accept(query)
	if err != nil || len(got.Notes) != 1 {
		t.Fatalf("accept %s on %s: got the notes %q and the error %v, want one note", query, n.name, got.Notes, err)
	}

	note := got.Notes[0]
	isComplete := strings.HasPrefix(note, "accepted for device ") && strings.Contains(note, loss) && strings.Contains(note, restore)
	if !isComplete || strings.Contains(note, "serialspan accept") {
		t.Errorf("the note is %q, want one that accepts %q, says %q, and advises no further accept", note, loss, restore)
	}
}

// openAnyPath lets every port of a host echo.
func openAnyPath(spec publish.PortSpec) (publish.Port, error) {
	spec.Path = stickPath
	return newEcho(spec)
}

// A reinstalled host publishes two sticks without serial numbers again, and one of them lacks its limit.
func TestAcceptAfterReinstall(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var usb sockets
		usb.plug(map[int]string{1: "", 2: ""})
		f := newClusterFixture(t, meshtest.Link{})
		server := f.start(&node{name: "server", change: attaching("gate", "lock")})
		install := func() *node {
			join := []string{server.addr.String()}
			return f.start(&node{name: "shed", join: join, discover: usb.discover, open: openAnyPath, change: func(c *configs.Config) {
				c.Devices.Rules = []configs.Rule{{Match: profile.Match{Port: "1-1"}, Name: "gate"}, {Match: profile.Match{Port: "1-2"}, Name: "lock"}}
			}})
		}
		limit := client.PublishRequest{Port: "lock", MaxStale: client.MaxStale(time.Second)}
		shed := install()
		if _, err := shed.Publish(t.Context(), limit); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Minute)
		server.opens(t, "gate")
		server.opens(t, "lock")
		acceptWithoutLoss(t, server, "lock")

		shed.crash()
		shed = install()
		time.Sleep(2 * time.Minute)
		gate, lock := "gate@"+shed.Status().ID.String(), "lock@"+shed.Status().ID.String()
		if got := advisedAccepts(server); !slices.Equal(got, []string{gate, lock}) {
			t.Fatalf("the status advises to accept %q, want each stick once: %q", got, server.Status().Problems)
		}

		const loss = "max_stale is off instead of 1s; to restore it"
		acceptWithoutLoss(t, server, gate)
		got, err := server.Accept(lock)
		isReported := len(got.Notes) == 1 && strings.HasPrefix(got.Notes[0], "not accepted for device lock@shed") && strings.Contains(got.Notes[0], loss)
		if err != nil || !isReported {
			t.Errorf("the first accept: got the notes %q and the error %v, want one that reports %q", got.Notes, err, loss)
		}
		wantSays(t, server, "device-weakened", loss)

		acceptLoss(t, server, lock, loss, "on shed")
		wantNoWeakening(t, server)
		acceptWithoutLoss(t, server, lock)
	})
}

// weakenOwnName gives the name "lock" of a host a weaker protection, by moving its stick out of its rule's USB port.
func weakenOwnName(f *clusterFixture, join []string) *node {
	usb := new(sockets)
	usb.plug(map[int]string{1: "A53X7K"})
	shed := f.start(&node{name: "shed", join: join, discover: usb.discover, change: func(c *configs.Config) {
		c.Devices.Rules = []configs.Rule{{Match: profile.Match{Port: "1-1"}, Name: "lock", Line: "9600n81"}, {Match: profile.Match{VID: "0403"}, Name: "lock"}}
	}})
	time.Sleep(time.Minute)
	usb.plug(map[int]string{2: "A53X7K"})
	return shed
}

// An owner accepts the loss that it reports, even if a second host has the same name.
func TestAcceptOwnAmbiguousName(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newClusterFixture(t, meshtest.Link{})
		attic := f.start(&node{name: "attic", change: func(c *configs.Config) {
			c.Devices.Rules = []configs.Rule{{Match: profile.Match{Path: stickPath}, Name: "lock"}}
		}})
		shed := weakenOwnName(f, []string{attic.addr.String()})
		wantSays(t, shed, "device-weakened", "`serialspan accept lock`")

		acceptLoss(t, shed, "lock", "line is 115200n81 instead of 9600n81", "`serialspan publish lock --line 9600n81`")
		wantNoWeakening(t, shed)
		if _, err := shed.Accept("lock"); !errors.Is(err, client.Ambiguous) {
			t.Errorf("accept without a loss: got %v, want Ambiguous", err)
		}
	})
}

// Accepting another host's stick does not accept a loss of this host's own.
func TestAcceptOfOtherHostKeepsOwnLoss(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newClusterFixture(t, meshtest.Link{})
		attic := f.start(&node{name: "attic", change: func(c *configs.Config) {
			c.Devices.Rules = []configs.Rule{{Match: profile.Match{Path: stickPath}, Name: "lock"}}
		}})
		shed := weakenOwnName(f, []string{attic.addr.String()})

		acceptWithoutLoss(t, shed, "lock@attic")
		wantSays(t, shed, "device-weakened")
	})
}

// The rule of a standby host loses the profile that gave the gateway a limit.
func TestAcceptOnStandbyHost(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newStandbyFixture(t, "a", "b")
		f.rule = func(_ string, r *configs.Rule) { r.Profile = "thread" }
		active, standby := f.start(f.hosts[0]), f.hosts[1]
		f.awaitDialler(15*time.Second, nil)
		f.start(standby)
		time.Sleep(time.Minute)

		f.rule = nil
		f.restart(standby)
		wantSays(t, standby, "device-weakened", "`serialspan accept zwave`")
		f.awaitDialler(time.Minute, standby)

		acceptLoss(t, standby, "zwave", "max_stale is off instead of 2s", "`serialspan publish zwave --kind thread`")
		wantNoWeakening(t, standby, active)
	})
}
