package compat

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/mesh/problem"
	"github.com/serialspan/serialspan/tests/internal/lab"
	"github.com/serialspan/serialspan/tests/internal/observe"
	"github.com/serialspan/serialspan/tests/wait"
)

// testMembers060 exercises the protocol features added in 0.6.0: an admin asks a site for its problems and ports,
// and an ephemeral job uses a board and then disappears. The server runs the binary near, and the site and the job
// run far. TestPromiseHubs covers hubs.
func testMembers060(t *testing.T, near, far string) {
	network, secret := lab.NewNetwork(t, "server", "site", "job"), lab.NewSecretBy(t, near)
	join := []string{network.Host("server").Addr.String()}
	board, stick := lab.NewTTY(t), lab.NewTTY(t)
	server := lab.StartAgentBy(t, near, network.Host("server"), "server", secret, lab.Settings{
		"devices": lab.Settings{"rules": []lab.Settings{{"match": lab.Settings{"path": board.Path}, "name": "board", "busy": "wait"}}},
	})
	site := lab.StartAgentBy(t, far, network.Host("site"), "site", secret, lab.Settings{
		"cluster": lab.Settings{"join": join, "admins": []string{observe.NodeOf(t, server, "server").ID.String()}},
		"devices": lab.Settings{"rules": []lab.Settings{
			{"match": lab.Settings{"path": stick.Path}, "name": "stick"},
			{"match": lab.Settings{"path": "/dev/ttyNONE0"}, "name": "missing"},
		}},
	})
	server.WaitDevice("stick")

	wait.For(t, "the site's problem and port on the server", func() error {
		var report client.HostReport
		if err := askJSON(server, &report, "status", "site"); err != nil {
			return err
		}
		hasProblem := slices.ContainsFunc(report.ProblemDetails, func(p client.Problem) bool { return p.Code == problem.RulePathMissing })
		ports, err := server.Run("ports", "site")
		if err == nil && (!hasProblem || !strings.Contains(ports, stick.Path)) {
			err = fmt.Errorf("the problems are %+v, and the ports are:\n%s", report.Problems, ports)
		}
		return err
	})
	if out, err := site.Run("status", "server"); err == nil || !strings.Contains(out+err.Error(), "cluster.admins") {
		t.Errorf("a host that is not an admin gets %q and %v, want a refusal", out, err)
	}

	job := lab.StartAgentBy(t, far, network.Host("job"), "job", secret, lab.Settings{
		"node": lab.Settings{"ephemeral": true}, "cluster": lab.Settings{"join": join},
	})
	job.MustRun("wait", "board")
	observe.WaitMember(t, server, job, "be ephemeral", func(n client.Node) bool { return n.Ephemeral })
	port, err := job.Client().OpenPort(t.Context(), "board", client.PortOptions{Wait: true})
	if err != nil {
		t.Fatal(err)
	}
	if _, err := port.Write([]byte("flash")); err != nil {
		t.Fatal(err)
	}
	wantText(t, board, "flash")

	_ = port.Close()
	job.Stop()
	observe.WaitMember(t, server, job, "disappear", func(n client.Node) bool { return n.ID.IsZero() })
}
