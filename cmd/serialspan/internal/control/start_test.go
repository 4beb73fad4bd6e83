package control_test

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"sync/atomic"
	"testing"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/control/controltest"
	"github.com/serialspan/serialspan/registry"
)

// startingAgent is a fake agent that finishes starting, and learns of its device, only when a request waits for
// that.
type startingAgent struct {
	controltest.Agent
	isOver atomic.Bool
}

func (a *startingAgent) IsStarting() bool { return !a.isOver.Load() }

func (a *startingAgent) AwaitDevice(ctx context.Context, _ string) { a.AwaitStart(ctx) }

func (a *startingAgent) AwaitStart(context.Context) {
	if !a.isOver.Swap(true) {
		a.AddDevice(client.Device{Device: registry.Device{Name: "lock", State: registry.StateAvailable}, Node: "shed", NodeID: controltest.ID(2)})
	}
}

// Requests that would otherwise report a device as missing wait until the agent has finished starting.
func TestRequestsWaitForTheStart(t *testing.T) {
	for name, request := range map[string]func(context.Context, *client.Client) error{
		"resolve": func(ctx context.Context, c *client.Client) error { _, err := c.Resolve(ctx, "lock"); return err },
		"accept":  func(ctx context.Context, c *client.Client) error { _, err := c.Accept(ctx, "lock"); return err },
		"open": func(ctx context.Context, c *client.Client) error {
			port, err := c.OpenPort(ctx, "lock", client.PortOptions{})
			if err != nil {
				return err
			}
			return port.Close()
		},
		"run": func(ctx context.Context, c *client.Client) error {
			config, leave := c.UseConfig("lock")
			defer leave()
			_, err := config.Resolve(ctx, "lock")
			return err
		},
		"watch": func(ctx context.Context, c *client.Client) error {
			var first client.DevicesAnswer
			err := c.Watch(ctx, client.ListDevices, func(text []byte) error { return cmp.Or(json.Unmarshal(text, &first), io.EOF) })
			if len(first.Devices) != 1 {
				return fmt.Errorf("the first answer is %+v: %v", first, err)
			}
			return nil
		},
	} {
		t.Run(name, func(t *testing.T) {
			agent := &startingAgent{}
			if err := request(t.Context(), client.New(client.Config{Socket: serve(t, agent)})); err != nil || agent.IsStarting() {
				t.Errorf("the request returned %v with waited=%v, want nil and true", err, !agent.IsStarting())
			}
		})
	}
}

// Listing devices does not wait for the agent to finish starting. Neither does an attachment, which may have a
// session to resume.
func TestRequestsThatDoNotWaitForTheStart(t *testing.T) {
	agent := &startingAgent{}
	c := client.New(client.Config{Socket: serve(t, agent)})
	config, leave := c.Attached("lock")
	defer leave()
	if _, err := config.Resolve(t.Context(), "lock"); !agent.IsStarting() {
		t.Errorf("the request of an attachment has waited; error: %v", err)
	}
	if list, err := c.DevicesAnswer(t.Context()); err != nil || !list.Starting || len(list.Devices) > 0 {
		t.Errorf("DevicesAnswer returned %+v, %v; want an empty list marked as starting", list, err)
	}
}
