package client_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/bridge/internal/bridgetest"
	"github.com/serialspan/serialspan/bridge/publish"
)

// A device is unplugged just after a command. The gap says whether the device has read and answered it.
func TestPortGapAnswered(t *testing.T) {
	const command = "reboot\n"
	for name, test := range map[string]struct {
		reads    int
		response string
		want     bool
	}{
		"read and answered":   {len(command), "ok", true},
		"not answered":        {len(command), "", false},
		"still in the driver": {len(command) - 1, "ok", false},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f := bridgetest.NewFixture(t, publish.Config{}, bridgetest.Zwave)
				defer f.Close()
				var told gaps
				p := openPort(f, "garage-zwave", client.PortOptions{Event: told.tell})
				defer p.Close()

				device := f.Port(bridgetest.Zwave.Path)
				_, _ = p.Write([]byte(command))
				synctest.Wait()
				if _, err := bridgetest.ReadExactly(device.ToDevice, test.reads); err != nil {
					t.Fatal(err)
				}
				_, _ = device.FromDevice.Write([]byte(test.response))
				time.Sleep(10 * time.Millisecond)
				f.Unplug()
				time.Sleep(time.Second)

				told.want(t, client.PortEvent{Offset: uint64(len(test.response)), ToDevice: true, Lost: uint64(len(command)), Answered: test.want})
				if lost := p.Losses().ToDevice; lost != uint64(len(command)) {
					t.Errorf("Losses counts %d bytes for the device, want %d", lost, len(command))
				}
			})
		})
	}
}
