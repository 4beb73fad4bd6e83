package guarantees

import (
	"bytes"
	"fmt"
	"io"
	"math/rand/v2"
	"path/filepath"
	"testing"
	"time"

	"github.com/serialspan/serialspan/tests/internal/lab"
	"github.com/serialspan/serialspan/tests/internal/releases"
	"github.com/serialspan/serialspan/tests/wait"
)

// TestRestartOnOneHost restarts an agent that has both the device and the program, which writes without a pause.
// Every command must arrive exactly once.
func TestRestartOnOneHost(t *testing.T) {
	lab.NeedRoot(t)
	t.Parallel()
	tr := &trial{t: t, binary: releases.ProgramUnderTest(t), random: rand.New(rand.NewPCG(1, 0)), dir: t.TempDir(), began: time.Now()}
	device := newEchoDevice(tr, filepath.Join(tr.dir, "lock"))
	tr.startKeeper()
	t.Cleanup(tr.stopKeeper)

	options := lab.AgentOptions{Program: tr.binary, Host: lab.NewNetwork(t, "shed").Host("shed"), Env: []string{tr.keeperVariable()}}
	agent := lab.StartAgentWith(t, options, "shed", lab.NewSecretBy(t, tr.binary), lab.Settings{"devices": lab.Device("lock", device.link)})
	link := filepath.Join(agent.Dir, "lock")
	agent.WaitDevice("lock")
	agent.MustRun("attach", "lock", "--pty", link)
	port := lab.OpenTTY(t, link)
	go readCommands(port, func(commandID, string) {})

	stop, written := make(chan struct{}), make(chan int)
	go func() {
		for n, tick := 0, time.Tick(5*time.Millisecond); ; n++ {
			select {
			case <-tick:
				_, _ = fmt.Fprint(port, commandID{"lock", "a", n}) // an error shows as a lost command
			case <-stop:
				written <- n
				return
			}
		}
	}()

	for range 4 {
		before := len(device.commands())
		wait.Until(t, "commands flow", func() bool { return len(device.commands()) > before+100 })
		agent.Stop()
		agent.Start()
	}
	close(stop)

	n := <-written
	wait.Until(t, "the last command", func() bool { return device.arrivals()[commandID{"lock", "a", n - 1}] > 0 })
	for i, c := range device.commands() {
		if c.id.number != i || c.stray != "" {
			t.Fatalf("the device received %q and %v, want command %d", c.stray, c.id, i)
		}
	}
}

// TestRestartInAnUpload restarts an agent that has both the device and the program, when an upload to the slow
// device is already older than max_stale. The upload has kept making progress, so it must arrive whole.
func TestRestartInAnUpload(t *testing.T) {
	lab.NeedRoot(t)
	t.Parallel()
	const limit = 5 * time.Second
	tr := &trial{t: t, binary: releases.ProgramUnderTest(t), dir: t.TempDir()}
	tr.startKeeper()
	t.Cleanup(tr.stopKeeper)

	device := lab.NewTTY(t)
	rule := lab.Settings{"match": lab.Settings{"path": device.Path}, "name": "board", "max_stale": limit.String()}
	settings := lab.Settings{"devices": lab.Settings{"publish": "listed", "rules": []lab.Settings{rule}}}
	options := lab.AgentOptions{Program: tr.binary, Host: lab.NewNetwork(t, "shed").Host("shed"), Env: []string{tr.keeperVariable()}}
	agent := lab.StartAgentWith(t, options, "shed", lab.NewSecretBy(t, tr.binary), settings)
	link := filepath.Join(agent.Dir, "board")
	agent.WaitDevice("board")
	agent.MustRun("attach", "board", "--pty", link)

	upload := make([]byte, 400_000)
	_, _ = rand.NewChaCha8([32]byte{}).Read(upload)
	port := lab.OpenTTY(t, link)
	go func() { _, _ = port.Write(upload) }() // an error shows as missing bytes

	// The device reads slowly until the restart, and as fast as it can from then on.
	got := make([]byte, len(upload))
	_ = device.SetDeadline(time.Now().Add(time.Minute))
	const step, steps = 1000, 80
	for i := range steps {
		if _, err := io.ReadFull(device, got[i*step:][:step]); err != nil {
			t.Fatal(err)
		}
		time.Sleep((limit + 3*time.Second) / steps)
	}
	agent.Stop()
	agent.Start()

	if n, err := io.ReadFull(device, got[steps*step:]); err != nil || !bytes.Equal(got, upload) {
		t.Errorf("the device received %d bytes (error %v), want the upload of %d bytes unchanged", steps*step+n, err, len(upload))
	}
}

// TestConsoleSurvivesOwnerRestart checks that a gap in the device's output does not count as lost input.
func TestConsoleSurvivesOwnerRestart(t *testing.T) {
	lab.NeedRoot(t)
	t.Parallel()
	tr := &trial{t: t, binary: releases.ProgramUnderTest(t), dir: t.TempDir(), began: time.Now()}
	device := newEchoDevice(tr, filepath.Join(tr.dir, "lock"))
	network, secret := lab.NewNetwork(t, "shed", "desk"), lab.NewSecretBy(t, tr.binary)
	shed := lab.StartAgentBy(t, tr.binary, network.Host("shed"), "shed", secret, lab.Settings{"devices": lab.Device("lock", device.link)})
	join := lab.Settings{"join": []string{shed.Host().Addr.String()}}
	desk := lab.StartAgentBy(t, tr.binary, network.Host("desk"), "desk", secret, lab.Settings{"cluster": join})
	desk.WaitDevice("lock")

	console, err := openConsole(desk, "lock")
	if err != nil {
		t.Fatal(err)
	}
	go readCommands(console, func(commandID, string) {})
	send := func(n int) {
		_, _ = fmt.Fprint(console, commandID{"lock", "a", n}) // an error shows as a lost command
		wait.Until(t, "the command", func() bool { return len(device.commands()) > n })
	}

	send(0)
	shed.Stop()
	shed.Start()
	send(1)

	if _ = console.Close(); console.hasFailed {
		t.Error("the console has failed, although all of its input has arrived")
	}
}
