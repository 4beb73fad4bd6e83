package bench

import (
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/tests/internal/lab"
)

// newAgentFleet starts an agent on each host. The server has a PTY for the device of each site.
func newAgentFleet(tb testing.TB, r fleetRun, program string, serverMesh, siteMesh lab.Settings) *realFleet {
	f := newRealFleet(tb, r)
	secret, links := lab.NewSecretBy(tb, program), tb.TempDir()

	var attachments []lab.Settings
	for _, host := range f.sites {
		link := filepath.Join(links, host.Name)
		attachments = append(attachments, lab.Settings{"device": "device-" + host.Name, "pty": link})
		f.programs = append(f.programs, &fleetProgram{open: func() (fleetPort, error) { return lab.TryTTY(link) }})
	}
	server := lab.StartAgentBy(tb, program, f.server, "server", secret, quietly(lab.Settings{"mesh": serverMesh, "attachments": attachments}))

	var agents site
	for _, host := range f.sites {
		settings := lab.Settings{
			"mesh": siteMesh, "cluster": joining(f.server),
			"devices": lab.Device("device-"+host.Name, newDevice(tb).Path),
		}
		agents = append(agents, lab.StartAgentBy(tb, program, host, host.Name, secret, quietly(settings)))
		pause(tb, 200*time.Millisecond)
	}
	tb.Cleanup(func() { // kill the agents, because a clean stop takes a second per agent
		for _, a := range agents {
			if !a.Exited() {
				a.Kill()
			}
		}
	})

	f.serverPID = func() int { return server.PID }
	f.stopServer, f.startServer = server.Stop, server.Start
	f.killServer = server.Kill
	f.measureOffline = func() { measureOffline(f, server, agents[0]) }
	return f
}

// measureOffline cuts the power of a site until the server lists it as dead. It reads the events,
// because a request for the list would make the server ping all members.
func measureOffline(f *realFleet, server, victim *lab.Agent) {
	restore := f.network.Cut(f.tb, victim.Host(), lab.Drop) // otherwise the victim's kernel would report the closed port
	began := time.Now()
	victim.Kill()

	isLoss := func(e client.Event) bool {
		return e.Kind == client.EventLost && e.Node == victim.Name && time.Duration(e.Ago) < time.Since(began)
	}
	f.watch(fleetPatience, func() bool {
		answer, err := server.Client().Events(f.tb.Context(), "")
		if err != nil {
			f.tb.Fatal(err)
		}
		return slices.ContainsFunc(answer.Events, isLoss)
	})
	f.report("offline", min(time.Since(began), fleetPatience).Seconds(), "s")

	restore()
	victim.Start()
	f.mustRespond()
}
