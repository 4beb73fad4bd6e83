package agent

import (
	"errors"
	"fmt"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/agent/health/problems"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/process/servicemanager"
	"github.com/serialspan/serialspan/mesh/problem"
)

// Status implements control.Agent.
func (a *Agent) Status() client.Status {
	isStarting := a.cluster.IsStarting() // read first, so that the other fields are complete if it is false
	s := a.cluster.Mesh.Status()
	shown, notes := a.health.List.Current()

	return client.Status{
		Version: a.options.Version, Node: s.Name, ID: s.ID, MeshAddress: s.Address,
		Cluster: a.cluster.Mesh.Secret().Fingerprint(), Key: a.cluster.Key(), Epoch: s.Epoch, Uptime: client.Seconds(a.cluster.Uptime()),
		Listen: s.Listen.String(), Members: len(a.cluster.Peers()) + 1, Starting: isStarting,
		Counters: map[string]uint64{
			"join_answered":      s.Joins.Answered,
			"join_completed":     s.Joins.Completed,
			"join_refused":       s.Joins.Refused,
			"join_junk":          s.Joins.Junk,
			"join_stray":         s.Joins.Stray + s.Joins.Repeated + s.Joins.Replayed,
			"join_limited":       s.Joins.Limited,
			"junk_datagrams":     s.Strangers,
			"control_dropped":    s.Dropped,
			"datagrams_dropped":  s.PlaneDropped,
			"datagrams_no_route": s.NoRoute,
			"send_errors":        s.SendErrors,
			"websocket_full":     s.WebSocketFull,
			"kubespan_refused":   s.BareRefused,
			"kubespan_unknown":   s.BareUnknown,
			"cookies_met":        s.CookiesMet,
			"relay_passed":       s.RelayPassed,
			"relay_limited":      s.RelayLimited,
			"relay_refused":      s.RelayRefused,
			"browsers_refused":   a.consumer.Attacher.Browsers(),
		},
		Traffic:  client.WireTraffic{Sent: s.Traffic.Sent, Received: s.Traffic.Received, PerDay: s.Traffic.PerDay, Metered: a.options.Config.Mesh.Metered},
		KubeSpan: a.cluster.KubeSpan(s.KubeSpan),
		Modbus:   a.owner.Publisher.ModbusUnits(),
		Problems: problem.Texts(shown), ProblemDetails: problems.Details(shown), Notes: problems.Details(notes),
	}
}

// Watch implements control.Agent.
func (a *Agent) Watch() (signals <-chan struct{}, stop func()) { return a.cluster.Changes.Watch() }

// problems returns the problems of the state files, the log, the web UI and the service manager.
func (a *Agent) problems() (all []problem.Problem) {
	for _, f := range a.stateFiles() {
		all = append(all, f.Problems()...)
	}
	if a.cluster.Mesh.Status().IsStateOutdated {
		all = append(all, problem.Problem{
			Code: problem.NoteStateOutdated, Object: "state directory",
			Cause: "it is older than other members remember, so it was restored from a backup or reinstalled, " +
				"or it loses its changes at every boot (as on an overlay root)",
			Next: "after a restore or reinstall, restart the agent to dismiss this, " +
				"otherwise move node.state_dir and cluster.secret_file to persistent storage, or a secret rotation can lock this host out",
		})
	}
	if node := a.options.Config.Node; a.options.IsStateVolatile && !node.Ephemeral {
		all = append(all, problems.VolatileState(node.StateDir))
	}

	if q := a.options.LogQueue; q != nil && q.Dropped() > 0 {
		all = append(all, problem.Problem{
			Code:   problem.NoteLogDropped,
			Object: "log",
			Cause:  fmt.Sprintf("it cannot be written, so lines are being dropped (%d so far)", q.Dropped()),
			Next:   "check the program or disk that receives the agent's standard error, such as Docker's log driver",
		})
	}
	all = append(all, a.programs.Problems()...)
	all = append(all, a.options.StartProblems...)

	if p := a.webProblem.Load(); p != nil {
		all = append(all, *p)
	}
	if m := a.options.Manager; m != nil {
		if err := m.Err(); err != nil {
			all = append(all, serviceManagerProblem(err))
		}
	}
	return all
}

// serviceManagerProblem describes why the agent can use neither a service manager nor a keeper.
func serviceManagerProblem(err error) problem.Problem {
	object := "service manager"
	advice := "check NOTIFY_SOCKET and LISTEN_FDS in the agent's environment"
	if _, isKeeper := errors.AsType[*servicemanager.KeeperError](err); isKeeper {
		object = "keeper"
		advice = `check that "serialspan keep" is running and shares the socket in SERIALSPAN_KEEPER with only this agent, ` +
			`or restart it, and the agent will connect by itself`
	}
	return problem.Problem{
		Code:   problem.AgentServiceManager,
		Object: object,
		Cause:  fmt.Sprintf("the agent cannot communicate with it, so restarting the agent will disconnect programs: %v", err),
		Next:   advice,
	}
}
