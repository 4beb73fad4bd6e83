package manual

import (
	"bufio"
	"fmt"
	"io"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/serialspan/serialspan/tests/internal/lab"
	"github.com/serialspan/serialspan/tests/internal/observe"
	"github.com/serialspan/serialspan/tests/internal/recipe"
)

// playDoor restricts a door controller to one host. Neither the command of a different host may reach it, nor one
// that an outage has delayed.
func playDoor(t *testing.T, r *recipe.Recipe) {
	r.Network = lab.NewNetwork(t, "shed", "server", "garage")
	shed, server, garage := recipe.NewFreshHost(r, "shed"), recipe.NewFreshHost(r, "server"), recipe.NewFreshHost(r, "garage")
	received := serveDoor(t, shed.PlugSerial("ttyUSB0", "A1B2C3D4"))
	shed.Must("serialspan init --name shed")
	shed.StartAgent()
	for _, host := range []recipe.FreshHost{server, garage} {
		host.Install("sudo", "") // the test is root already
		host.JoinThrough(shed)
	}

	r.Await("nodes")
	r.Run("ports")
	shed.EditConfig(strings.Replace(r.Texts("yaml config")[0], "SERVER-NODEID", server.NodeID(), 1))
	server.Awaits("serialspan devices", "door")
	r.Run("unlock")
	garage.WantConsoleRefused("door")
	r.Await("unlock") // it fails, as it should

	r.Run("attach")
	program := server.Open(r.Quoted("program at `(.*?)`")[0])
	send := func(command string) {
		if _, err := fmt.Fprintln(program, command); err != nil {
			t.Fatal(err)
		}
	}
	send("before")
	observe.AwaitPrinted(t, "the command before the outage", received.String, "before")

	restore := r.Network.Cut(t, shed.Namespace, lab.Drop)
	send("unlock")
	lab.Pass(t, 5*time.Second)
	restore()
	r.Await("events")
	send("after")
	observe.AwaitPrinted(t, "the command after the outage", received.String, "after")

	if got, want := received.String(), "unlock before after "; got != want {
		t.Errorf("the door has received %q, want %q", got, want)
	}
}

// serveDoor simulates a door controller, and returns its commands, each followed by a space.
func serveDoor(t *testing.T, door *lab.TTY) *lab.Buffer {
	received := &lab.Buffer{}
	var serving sync.WaitGroup
	serving.Go(func() {
		for commands := bufio.NewScanner(door); commands.Scan(); {
			fmt.Fprint(received, commands.Text(), " ")
			if commands.Text() == "unlock" {
				_, _ = io.WriteString(door, "unlocked\n") // the transcript shows whether it has arrived
			}
		}
	})
	t.Cleanup(func() {
		_ = door.SetDeadline(time.Now())
		serving.Wait()
	})
	return received
}
