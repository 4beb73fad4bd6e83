package compat

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/serialspan/serialspan/tests/internal/lab"
	"github.com/serialspan/serialspan/tests/internal/observe"
	"github.com/serialspan/serialspan/tests/internal/releases"
	"github.com/serialspan/serialspan/tests/internal/restart"
	"github.com/serialspan/serialspan/tests/seeds"
	"github.com/serialspan/serialspan/tests/wait"
)

// TestUpdateUnderTraffic upgrades a cluster from the latest release, one host at a time, while a program uses a stick
// through the only relay. Only the owner's upgrade may lose data. A soak run adds a Modbus bus and Zigbee sticks
// with real programs.
func TestUpdateUnderTraffic(t *testing.T) {
	t.Parallel()
	lab.NeedRoot(t)
	releases.WithPrograms(t, func(t *testing.T, before, now string) {
		for _, order := range [][]string{{"relay", "consumer", "edge"}, {"edge", "consumer", "relay"}} {
			t.Run(strings.Join(order, ", "), func(t *testing.T) { testUpdate(t, before, now, order) })
		}
	})
	if seeds.IsFresh(t) {
		t.Run("devices, owner first", func(t *testing.T) { testUpdateWithDevices(t, "owner", "consumer") })
		t.Run("devices, consumer first", func(t *testing.T) { testUpdateWithDevices(t, "consumer", "owner") })
	}
}

func testUpdate(t *testing.T, before, now string, order []string) {
	network, secret := lab.NewNetwork(t, "relay", "edge", "consumer"), lab.NewSecretBy(t, before)
	network.Block(t, network.Host("edge").Addr, network.Host("consumer").Addr)
	s := &restart.Fixture{T: t, Device: lab.NewTTY(t)}
	join := lab.Settings{"join": []string{network.Host("relay").Addr.String()}}
	agents := map[string]*lab.Agent{}
	for _, name := range []string{"relay", "edge", "consumer"} {
		settings := map[string]lab.Settings{
			"relay": {"mesh": lab.Settings{"relay": "on"}}, "consumer": {"cluster": join},
			"edge": {"cluster": join, "devices": lab.Device("stick", s.Device.Path)},
		}[name]
		agents[name] = lab.NewManager(t).StartAgentBy(t, before, network.Host(name), name, secret, settings)
	}

	s.Edge, s.Consumer = agents["edge"], agents["consumer"]
	s.Consumer.WaitDevice("stick")
	s.Open()
	observe.WaitPath(t, s.Consumer, "edge", "via relay")

	state := map[string][]string{}
	for name, a := range agents {
		wait.For(t, "all of the cluster on "+name, func() error {
			if state[name] = updatedState(t, a); len(state[name]) < 4 {
				return fmt.Errorf("it has %q", state[name])
			}
			return nil
		})
	}

	for _, name := range order {
		_, _ = s.App.SetReadDeadline(time.Time{}), s.Device.SetDeadline(time.Time{})
		s.StopSending = make(chan struct{})
		gaps := s.Attachment().Gaps
		there, back := s.Traffic() // fails if the application is hung up
		agents[name].Program = now
		silent := s.Restart(agents[name].Restart)
		s.Finish()

		gaps = s.Attachment().Gaps - gaps
		t.Logf("update of %s: %v without data, %d gaps; %s: %s; %s: %s", name, silent, gaps, there.Way, there, back.Way, back)
		if (name == "edge") != (gaps > 0) {
			t.Errorf("update of %s: %d gaps, want gaps if and only if edge is updated", name, gaps)
		}
		for _, f := range []*restart.Numbers{there, back} {
			if f.Doubled+f.Reordered != 0 || name != "edge" && f.Missing()+f.Torn != 0 {
				t.Errorf("update of %s: %s: %s; want none duplicated or reordered, and loss only when edge is updated", name, f.Way, f)
			}
		}
	}

	for name, a := range agents {
		awaitState(t, a, state[name])
	}
}

// awaitState waits until updatedState returns state again, and the agent reports no problem. That can take a
// minute if a restart has delayed a Modbus response.
func awaitState(t *testing.T, a *lab.Agent, state []string) {
	t.Helper()
	wait.For(t, "the state of "+a.Name, func() error {
		if have := updatedState(t, a); !slices.Equal(have, state) {
			return fmt.Errorf("it is %q, and was %q", have, state)
		}
		status, err := a.Client().StatusAnswer(t.Context())
		if err == nil && len(status.Problems) > 0 {
			err = fmt.Errorf("problems: %q", status.Problems)
		}
		return err
	})
}

// updatedState lists the members, devices and attachments that an agent knows. TestPromiseStoredData compares the rest.
func updatedState(t *testing.T, a *lab.Agent) (state []string) {
	t.Helper()
	status, err := a.Client().StatusAnswer(t.Context())
	attachments, listErr := a.Client().Attachments(t.Context())
	if err := errors.Join(err, listErr); err != nil {
		t.Fatal(err)
	}
	for _, n := range status.Nodes {
		state = append(state, fmt.Sprint("member ", n.Name, " ", n.ID))
	}
	for _, d := range status.Devices {
		state = append(state, fmt.Sprint("device ", d.Name, " ", d.NodeID))
	}
	for _, at := range attachments {
		state = append(state, fmt.Sprint("attachment ", at.Device, " ", at.Where))
	}
	slices.Sort(state)
	return state
}
