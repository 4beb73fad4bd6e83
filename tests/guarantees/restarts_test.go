package guarantees

import (
	"fmt"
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
