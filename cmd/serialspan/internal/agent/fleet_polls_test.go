package agent_test

import (
	"errors"
	"io"
	"sync"
	"testing"
	"time"

	"go.bug.st/serial"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/mesh/meshtest"
	"github.com/serialspan/serialspan/registry"
)

// During a repeated short poll, only the owner shows the device as in use. Other sites must show it as in use once
// the session lasts too long for a poll, or causes another consumer to be refused.
func TestPollsAreHiddenFromOtherSites(t *testing.T) {
	inHubFleet(t, func(t *testing.T, f *fleet, hub *fleetHost) {
		sites := f.addSites(2, hostSpec{nat: meshtest.Cone})
		owner, bystander := sites[0], sites[1]
		time.Sleep(30 * time.Second)

		wantState := func(when string, h *fleetHost, want registry.State) {
			t.Helper()
			if got := h.deviceOf(owner).State; got != want {
				t.Errorf("%s: %s shows the device as %v, want %v", when, h.name, got, want)
			}
		}

		var polls sync.WaitGroup
		defer polls.Wait()
		startPoll := func(length time.Duration) {
			polls.Wait()
			time.Sleep(10 * time.Second)
			polls.Go(func() { hub.poll(owner, length) })
			time.Sleep(5 * time.Second)
		}

		startPoll(8 * time.Second)
		wantState("the first poll", bystander, registry.StateInUse)

		startPoll(8 * time.Second)
		wantState("the second poll", bystander, registry.StateAvailable)
		wantState("the second poll", owner, registry.StateInUse)

		startPoll(9 * time.Second)
		if port, err := bystander.Client().OpenPort(t.Context(), owner.device, client.PortOptions{Take: client.TakePolite}); err == nil {
			port.Close()
			t.Error("a second consumer has opened the device during a poll")
		}
		time.Sleep(time.Second)
		wantState("after a refusal", bystander, registry.StateInUse)

		startPoll(time.Minute)
		wantState("early in a long session", bystander, registry.StateAvailable)
		time.Sleep(6 * time.Second)
		wantState("after 11 s", bystander, registry.StateInUse)
	})
}

// deviceOf returns the host's registry entry for a site's device.
func (h *fleetHost) deviceOf(site *fleetHost) client.Device {
	for _, d := range h.Devices() {
		if d.Name == site.device {
			return d
		}
	}
	h.t.Fatalf("%s does not list %s", h.name, site.device)
	return client.Device{}
}

// pollForAMinute polls the device of each site once, evenly spread over a minute.
func (h *fleetHost) pollForAMinute(sites []*fleetHost) {
	var polls sync.WaitGroup
	defer polls.Wait()
	polls.Go(func() { time.Sleep(time.Minute) })
	for _, site := range sites {
		polls.Go(func() { h.poll(site, fleetPollTime) })
		time.Sleep(54 * time.Second / time.Duration(len(sites)))
	}
}

// poll opens a site's device at 2400 baud, checks that it echoes, and closes it after the given duration.
func (h *fleetHost) poll(site *fleetHost, length time.Duration) {
	end := time.Now().Add(length)
	port, err := h.Client().OpenPort(h.t.Context(), site.device, client.PortOptions{Mode: &serial.Mode{BaudRate: 2400}})
	if err != nil {
		h.t.Errorf("poll %s: %v", site.device, err)
		return
	}
	defer port.Close()
	defer time.AfterFunc(length, func() { port.Close() }).Stop()

	request := []byte("?")
	_, writeErr := port.Write(request)
	_, readErr := io.ReadFull(port, request)
	if err := errors.Join(writeErr, readErr); err != nil {
		h.t.Errorf("poll %s: %v", site.device, err)
	}
	time.Sleep(time.Until(end))
}
