package radio

import (
	"context"
	"errors"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"github.com/serialspan/serialspan/bridge/attach"
	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/mesh/problem"
	"github.com/serialspan/serialspan/tests/internal/lab"
	"github.com/serialspan/serialspan/tests/internal/nodejs"
	"github.com/serialspan/serialspan/tests/internal/observe"
	"github.com/serialspan/serialspan/tests/internal/releases"
	"github.com/serialspan/serialspan/tests/internal/zwavetest"
	"github.com/serialspan/serialspan/tests/wait"
)

// startPodPTY serves a PTY as the Kubernetes plugin does: outside the agent, and with its own memory.
func startPodPTY(t *testing.T, agent *lab.Agent, device, link string, memory *attach.Memory) (stop func()) {
	t.Helper()
	plugin := attach.New(attach.Config{Agent: agent.Client(), Memory: *memory, OnMemory: func(m attach.Memory) { *memory = m }})
	if _, err := plugin.Attach(client.AttachmentSpec{Device: device, PTY: client.File{Link: link}}, attach.Requester{}); err != nil {
		t.Fatal(err)
	}

	ctx, cancel := context.WithCancel(t.Context())
	var running sync.WaitGroup
	running.Go(func() { _ = plugin.Run(ctx) })
	stop = func() {
		cancel()
		running.Wait()
	}
	t.Cleanup(stop)

	wait.For(t, "the pod's PTY", func() error { return plugin.WaitSetUp(ctx) })
	return stop
}

// TestZWaveWaitsThroughRestarts starts Z-Wave JS on an agent's PTY and on a pod's while the sticks' host is off. The
// agent restarts during that wait. When the host is back, one of the names is withdrawn for a while.
func TestZWaveWaitsThroughRestarts(t *testing.T) {
	t.Parallel()
	lab.NeedRoot(t)
	lab.NeedTools(t, "node", "npm")
	program, modules := releases.ProgramUnderTest(t), nodejs.Modules(t)
	network, secret := lab.NewNetwork(t, "shed", "server"), lab.NewSecretBy(t, program)
	shed := lab.StartAgentBy(t, program, network.Host("shed"), "shed", secret, nil)
	server := lab.NewManager(t).StartAgentBy(t, program, network.Host("server"), "server", secret, lab.Settings{
		"cluster": lab.Settings{"join": []string{shed.Host().Addr.String()}},
	})

	sticks := map[string]*zwavetest.Stick{}
	publish := func(name string) { shed.MustRun("publish", sticks[name].Path, "--name", name, "--kind", "zwave") }
	for i, name := range []string{"plain", "pod"} {
		sticks[name] = zwavetest.StartStick(t, shed.Host(), modules, 5555+i)
		publish(name)
		server.WaitDevice(name)
	}

	var memory attach.Memory
	paths := []string{filepath.Join(server.Dir, "plain"), filepath.Join(server.Dir, "pod")}
	server.MustRun("attach", "plain", "--pty", paths[0])
	stopPlugin := startPodPTY(t, server, "pod", paths[1], &memory)
	service := zwavetest.StartService(t, server.Host(), modules, paths)
	wantSteady := func() {
		t.Helper()
		wait.For(t, "Z-Wave JS to work", func() error {
			return errors.Join(service.CheckSteady(paths[0], 0), service.CheckSteady(paths[1], 0))
		})
	}
	wantSteady()

	service.Kill()
	stopPlugin()
	shed.MustRun("unpublish", "plain")
	mend := network.Cut(t, shed.Host(), lab.Drop)
	server.Restart()
	startPodPTY(t, server, "pod", paths[1], &memory)
	service = zwavetest.StartService(t, server.Host(), modules, paths)
	for _, restart := range []func(){server.Restart, server.KillAndRestart} {
		lab.Pass(t, 25*time.Second)
		restart()
	}
	lab.Pass(t, 25*time.Second)

	mend()
	server.WaitDevice("pod")
	observe.WaitProblemCode(t, server, problem.DeviceNotFound, "plain")
	publish("plain")
	wantSteady()
}
