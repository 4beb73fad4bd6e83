package vm

import (
	"io"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/tests/internal/lab"
	"github.com/serialspan/serialspan/tests/internal/observe"
	"github.com/serialspan/serialspan/tests/internal/traffic"
	"github.com/serialspan/serialspan/tests/internal/vm"
	"github.com/serialspan/serialspan/tests/internal/vmagent"
	"github.com/serialspan/serialspan/tests/wait"
)

// backIdleTime limits how long the VM may be idle between the agent's start and the first response. The total time
// varies from 1 to 8 s with the emulator's speed, so TestPowerFailure checks that without a VM.
const backIdleTime = 2 * time.Second

// TestPowerFailureIn2016 simulates a host with a dead CMOS battery. After each power failure it boots with the
// same identity, address and port, and with its clock back at the start of 2016. A program on another host must
// keep its PTY and continue. Finally, the clock jumps back during a network outage.
func TestPowerFailureIn2016(t *testing.T) {
	network, secret := lab.NewNetwork(t, "edge", "consumer"), lab.NewSecret(t)
	machine := vm.Config{
		Name: "edge", Time: time.Date(2016, 1, 1, 0, 0, 0, 0, time.UTC), Disk: vm.NewDisk(t), Files: vmagent.Files(t, secret),
		NICs: []vm.NIC{vm.InPlaceOf(t, network.Host("edge"))}, Sticks: []vm.Stick{{ID: "stick", Serial: "Z1", Port: "1"}},
		Programs: []string{"date"},
	}
	consumer := lab.StartAgent(t, network.Host("consumer"), "consumer", secret, nil)
	settings := lab.Settings{
		"cluster": lab.Settings{"join": []string{network.Host("consumer").Addr.String()}},
		// The hold must cover a reboot, which takes 3 s, or more under load.
		"devices": lab.Settings{"rules": []lab.Settings{{"match": lab.Settings{"serial": "Z1"}, "name": "garage-stick", "hold": "60s"}}},
	}

	v := vm.Start(t, machine)
	edge := vmagent.Start(t, v, "edge", settings)
	observe.WaitDeviceState(t, consumer.Client(), "garage-stick", client.DeviceAvailable)
	t.Logf("device usable %v after the start of the agent", time.Since(edge.Started).Round(time.Millisecond))

	link := filepath.Join(consumer.Dir, "stick")
	consumer.MustRun("attach", "garage-stick", "--pty", link, keepsPort)
	app := lab.OpenTTY(t, link)
	pts, err := os.Readlink(link)
	if err != nil {
		t.Fatal(err)
	}
	consumer.WaitAttachment(link, client.AttachmentConnected)
	trips, worst := traffic.Talk(t, app, v.Stick("stick"), time.Second)
	t.Logf("%d round trips, the longest %v", trips, worst.Round(time.Millisecond))

	for failure := 1; failure <= 3; failure++ {
		v.Kill()
		v = vm.Start(t, machine)
		idle := v.Idle()
		edge = vmagent.Spawn(t, v, "edge", settings)
		observe.WaitResumedWithGaps(t, consumer, link, failure)
		traffic.Talk(t, app, v.Stick("stick"), 0)
		back := time.Since(edge.Started)
		idle = v.Idle() - idle

		t.Logf("failure %d: back %v after the start of the agent, %v of them idle", failure, back.Round(time.Millisecond), idle)
		if idle > backIdleTime {
			t.Errorf("failure %d: the machine was idle for %v before it was back, want %v at most", failure, idle, backIdleTime)
		}
		observe.WantLink(t, link, pts)
		if status, err := edge.Client.Status(t.Context()); err != nil || status.Epoch != uint64(failure)+1 {
			t.Errorf("failure %d: epoch = %d, %v; want %d, which shows that the state was saved", failure, status.Epoch, err, failure+1)
		}
		traffic.Talk(t, app, v.Stick("stick"), time.Second)
	}

	cutAndStep(t, v, edge, consumer, app, link)
	observe.WantLink(t, link, pts)
	edge.Stop(t)
	v.Shutdown()
}

// cutAndStep cuts the VM's network and sets its clock back by ten years. The same session must resume, and deliver
// the data written during the cut.
func cutAndStep(t *testing.T, v *vm.VM, edge *vmagent.Agent, consumer *lab.Agent, app *os.File, link string) {
	t.Helper()
	before := observe.SessionOf(t, edge.Client, "garage-stick").ID
	v.SetLink("eth0", false)
	const there, back = "said to the device during the cut", "said by the device during the cut"
	for to, text := range map[io.Writer]string{app: there, v.Stick("stick"): back} {
		if _, err := io.WriteString(to, text); err != nil {
			t.Fatal(err)
		}
	}
	// The manual promises that an agent notices an outage within 15 s.
	took := wait.Within(t, "the attachment to be holding", 20*time.Second, consumer.CheckAttachment(link, client.AttachmentHolding))
	t.Logf("cut noticed after %v", took.Round(time.Millisecond))

	v.MustRun("date", "-u", "-s", "2006-01-01")
	v.SetLink("eth0", true)
	start := time.Now()
	for from, want := range map[lab.End]string{app: back, v.Stick("stick"): there} {
		got := make([]byte, len(want))
		_ = from.SetDeadline(time.Now().Add(20 * time.Second)) // must not depend on QUIC's 30 s idle timeout
		if n, err := io.ReadFull(from, got); err != nil || string(got) != want {
			t.Fatalf("read after the cut = %q, %v; want %q", got[:n], err, want)
		}
	}
	t.Logf("resumed %v after the cut", time.Since(start).Round(time.Millisecond))

	traffic.Talk(t, app, v.Stick("stick"), time.Second)
	if now := observe.SessionOf(t, edge.Client, "garage-stick").ID; now != before {
		t.Errorf("session ID after the cut = %s, want %s", now, before)
	}
}
