package radio

import (
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/tests/internal/lab"
	"github.com/serialspan/serialspan/tests/internal/nodejs"
	"github.com/serialspan/serialspan/tests/internal/releases"
	"github.com/serialspan/serialspan/tests/internal/zwavetest"
	"github.com/serialspan/serialspan/tests/wait"
)

// zwaveHouse has sticks on one host, and a Z-Wave JS service on each host with attachments.
type zwaveHouse struct {
	t        *testing.T
	modules  string
	network  *lab.Network
	owner    *lab.Agent
	ways     []*zwaveWay
	services map[*lab.Agent]*zwavetest.Service
}

// newZWaveHouse gives each setting a stick on a PTY and one over TCP, and waits until all of them work.
func newZWaveHouse(t *testing.T, settings ...zwaveWay) *zwaveHouse {
	h := &zwaveHouse{t: t, modules: nodejs.Modules(t), services: map[*lab.Agent]*zwavetest.Service{}}
	for _, way := range settings {
		for _, way.kind = range []client.Kind{client.KindPTY, client.KindTCP} {
			h.ways = append(h.ways, new(way))
		}
	}

	h.network = openZWaveWaysBy(t, releases.ProgramUnderTest(t), h.modules, h.ways)
	h.owner = h.ways[0].owner
	for _, way := range h.ways {
		if h.services[way.agent] == nil {
			h.startService(way.agent)
		}
	}
	h.wantRecovery("the start")
	return h
}

func (h *zwaveHouse) startService(agent *lab.Agent) {
	var paths []string
	for _, way := range h.ways {
		if way.agent == agent {
			paths = append(paths, way.path)
		}
	}
	h.services[agent] = zwavetest.StartService(h.t, agent.Host(), h.modules, paths)
}

// cutPower kills all processes. The sticks' host stays off the network until the result is called.
func (h *zwaveHouse) cutPower() (bootOwner func()) {
	mend := h.network.Cut(h.t, h.owner.Host(), lab.Drop)
	h.owner.Kill()
	for agent, service := range h.services {
		service.Kill()
		agent.Kill()
	}

	return func() {
		mend()
		h.owner.Start()
		h.owner.WaitControl()
	}
}

func (h *zwaveHouse) bootServers() {
	for agent := range h.services {
		agent.Start()
		agent.WaitControl()
		h.startService(agent)
	}
}

// wantRecovery waits until each driver reads its switch steadily, and no host with a driver has a problem.
func (h *zwaveHouse) wantRecovery(after string) {
	h.t.Helper()
	began := time.Now()
	seen := map[*zwaveWay]int{}
	for _, way := range h.ways {
		seen[way] = len(h.services[way.agent].Events(way.path))
	}

	wait.For(h.t, "Z-Wave JS to work after "+after, func() (all error) {
		for _, way := range h.ways {
			if err := h.services[way.agent].CheckSteady(way.path, seen[way]); err != nil {
				all = errors.Join(all, fmt.Errorf("%v, hold %q, hangup %q: %w", way, way.hold, way.hangup, err))
			}
		}
		if all != nil {
			return all
		}

		for agent := range h.services {
			if status, err := agent.Client().Status(h.t.Context()); err != nil || len(status.Problems) > 0 {
				return fmt.Errorf("got the problems %q and %v, want none", status.Problems, err)
			}
		}
		return nil
	})
	h.t.Logf("all drivers were steady %v after %s", time.Since(began).Round(time.Second), after)
}

// wantAbsenceReported checks that the status has a problem about each stick, or about their host.
func (h *zwaveHouse) wantAbsenceReported() {
	h.t.Helper()
	for _, way := range h.ways {
		wait.For(h.t, "a problem about "+way.device, func() error {
			status, err := way.agent.Client().Status(h.t.Context())
			if err == nil && !slices.ContainsFunc(status.ProblemDetails, func(p client.Problem) bool { return p.Device == way.device }) {
				err = fmt.Errorf("the problems are %+v", status.ProblemDetails)
			}
			return err
		})
	}
}

// TestZWavePowerCut checks that Z-Wave JS works again without a person after a power cut of all hosts, and after outages.
func TestZWavePowerCut(t *testing.T) {
	t.Parallel()
	lab.NeedRoot(t)
	lab.NeedTools(t, "node", "npm")

	t.Run("power", func(t *testing.T) {
		t.Parallel()
		h := newZWaveHouse(t, zwaveWay{}, zwaveWay{hold: "2m"}, zwaveWay{hangup: "replug"}, zwaveWay{assist: true})

		bootOwner := h.cutPower()
		h.bootServers()
		lab.Pass(t, 75*time.Second)
		h.wantAbsenceReported()
		bootOwner()
		h.wantRecovery("a power cut, with the server back first")

		h.cutPower()()
		lab.Pass(t, 5*time.Second)
		h.bootServers()
		h.wantRecovery("a power cut, with the sticks' host back first")
	})

	for _, outage := range []time.Duration{20 * time.Second, time.Minute, 130 * time.Second} {
		t.Run("outage of "+outage.String(), func(t *testing.T) {
			t.Parallel()
			h := newZWaveHouse(t, zwaveWay{})
			h.network.CutOff(t, h.owner.Host(), lab.Drop, outage)
			h.wantRecovery("the outage")
		})
	}
}
