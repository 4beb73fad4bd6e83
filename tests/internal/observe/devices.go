package observe

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/registry"
	"github.com/serialspan/serialspan/tests/internal/lab"
	"github.com/serialspan/serialspan/tests/wait"
)

// WaitDeviceState waits until the agent shows the device in the state.
func WaitDeviceState(t *testing.T, c *client.Client, device string, state registry.State) time.Duration {
	t.Helper()
	return wait.For(t, fmt.Sprintf("device %s to be %s", device, state), CheckDeviceState(t, c, device, state))
}

// CheckDeviceState returns the condition that WaitDeviceState polls, for use with a different timeout.
func CheckDeviceState(t *testing.T, c *client.Client, device string, state registry.State) func() error {
	return func() error {
		d, err := DeviceOf(t, c, device)
		if err == nil && d.State != state {
			err = fmt.Errorf("it is %s (%s)", d.State, d.Detail)
		}
		return err
	}
}

// DeviceOf returns the agent's entry for a device, or an error if there is none.
func DeviceOf(t *testing.T, c *client.Client, name string) (client.Device, error) {
	all, err := c.Devices(t.Context())
	if err != nil {
		return client.Device{}, err
	}
	for _, d := range all {
		if d.Name == name {
			return d, nil
		}
	}
	return client.Device{}, fmt.Errorf("no such device among %d", len(all))
}

// OfferedBy returns the only device that the agent is configured to offer to Home Assistant.
func OfferedBy(t *testing.T, a *lab.Agent) client.ESPHomeDevice {
	t.Helper()
	answer, err := a.Client().ESPHome(t.Context())
	if err != nil || len(answer.Devices) != 1 {
		t.Fatalf("ESPHome() = %+v, %v; want one device", answer, err)
	}
	return answer.Devices[0]
}

// WaitOffered waits until the agent offers its device and no longer hides it from Home Assistant.
func WaitOffered(t *testing.T, a *lab.Agent) (d client.ESPHomeDevice) {
	t.Helper()
	wait.For(t, "the device to be offered", func() error {
		if d = OfferedBy(t, a); d.State != client.ESPHomeOffered || d.Hidden {
			return errors.New(string(d.State) + " " + d.Why)
		}
		return nil
	})
	return d
}
