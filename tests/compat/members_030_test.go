package compat

import (
	"fmt"
	"io"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/registry"
	"github.com/serialspan/serialspan/tests/internal/lab"
	"github.com/serialspan/serialspan/tests/internal/observe"
	"github.com/serialspan/serialspan/tests/wait"
)

// testMembers030 exercises the protocol features added in 0.3.0: the Zigbee assist, standby, long hold times, an
// owner's stored events, and witnesses. desk runs the binary near, and edge and attic run far.
//
//	edge   has a Zigbee stick, and is connected to the gateway until it stops
//	desk   uses the stick, and takes the gateway over
//	attic  uses the gateway, and confirms to desk that edge is online
func testMembers030(t *testing.T, near, far string) {
	network, secret := lab.NewNetwork(t, "edge", "desk", "attic", "gateway"), lab.NewSecretBy(t, near)
	address := network.Host("gateway").Addr.String() + ":23"
	serveEcho(t, network.Host("gateway"), address)
	radio, gateway := newAssistedRadio(t), lab.Settings{"connect": "tcp://" + address, "name": "zwave", "standby": true}
	start := func(program, name string, rules ...lab.Settings) *lab.Agent {
		return lab.StartAgentBy(t, program, network.Host(name), name, secret, lab.Settings{
			"cluster": lab.Settings{"join": []string{network.Host("attic").Addr.String()}},
			"mesh":    lab.Settings{"relay": "off"}, "devices": lab.Settings{"rules": append([]lab.Settings{}, rules...)},
		})
	}

	attic := start(far, "attic")
	edge := start(far, "edge", radio.rule(), gateway, lab.Settings{"match": lab.Settings{"path": lab.NewTTY(t).Path}, "name": "printer", "hold": "10m"})
	waitDialler(t, attic, "zwave", "edge", 1)
	desk := start(near, "desk", gateway)
	radio.open(desk)
	desk.WaitDevice("printer")
	if found, err := desk.Client().Resolve(t.Context(), "printer"); err != nil || found.Device.LongHold != 600 {
		t.Errorf("desk has %+v, %v; want a hold of 600 s", found.Device, err)
	}
	for _, a := range []*lab.Agent{edge, desk, attic} {
		waitDialler(t, a, "zwave", "edge", 2)
	}

	link := filepath.Join(attic.Dir, "zwave")
	attic.MustRun("attach", "zwave", "--pty", link)
	app := lab.OpenTTY(t, link)
	wantEcho := func(owner *lab.Agent) {
		t.Helper()
		waitSession(t, owner, "zwave")
		attic.WaitAttachment(link, client.AttachmentConnected)
		_ = app.SetDeadline(time.Now().Add(wait.Limit))
		if _, err := io.WriteString(app, owner.Name); err != nil {
			t.Fatal(err)
		}
		wantText(t, app, owner.Name)
	}
	wantEcho(edge)

	edge.Stop()
	radio.allowSlowStart(filepath.Join(edge.Dir, "state"))
	wantEcho(desk)
	edge.Start()
	edge.WaitControl()
	radio.wantResumed(edge)
	waitDialler(t, edge, "zwave", "desk", 2)
	wait.For(t, "an event that edge has stored before its restart", func() error {
		answer, err := desk.Client().Events(t.Context(), "radio")
		if err == nil && !slices.ContainsFunc(answer.Events, func(e client.Event) bool { return e.Host == "edge" && e.Kind == "stopped" }) {
			err = fmt.Errorf("desk has %+v", answer.Events)
		}
		return err
	})

	// attic must confirm that edge is online. Otherwise desk would report node-offline.
	network.Block(t, edge.Host().Addr, desk.Host().Addr)
	observe.WaitProblemCode(t, desk, "path-missing", "edge")
}

// waitDialler waits until the agent sees that dialler is connected to the gateway, and that at least the given
// number of hosts have a standby rule for it.
func waitDialler(t *testing.T, a *lab.Agent, gateway, dialler string, hosts int) {
	t.Helper()
	wait.For(t, fmt.Sprintf("%s to see that %s dials %s, as one of %d hosts", a.Name, dialler, gateway, hosts), func() error {
		all, err := a.Client().Devices(t.Context())
		isDialled := slices.ContainsFunc(all, func(d client.Device) bool {
			return d.Name == gateway && d.Node == dialler && len(d.Standby) >= hosts && d.Standby[0].Role == registry.RoleConnected
		})
		if err == nil && !isDialled {
			err = fmt.Errorf("the devices are %+v", all)
		}
		return err
	})
}

// waitSession waits until an owner has a session on its device.
func waitSession(t *testing.T, owner *lab.Agent, device string) {
	t.Helper()
	wait.For(t, fmt.Sprintf("a session of %s on %s", device, owner.Name), func() error {
		all, err := owner.Client().Sessions(t.Context())
		if err == nil && !slices.ContainsFunc(all, func(s client.Session) bool { return s.Device == device }) {
			err = fmt.Errorf("the sessions are %+v", all)
		}
		return err
	})
}
