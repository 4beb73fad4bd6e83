package controller

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"slices"
	"sync"
	"time"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/cmd/serialspan-kube/internal/serialdevice"
	"github.com/serialspan/serialspan/mesh/problem"
)

// errLockedOut says that this node's agent is not a member, so its list of devices is wrong.
var errLockedOut = errors.New("the agent is not a member")

// hostsTime is how long a new controller waits for the SerialHosts. A chart that is older than the image has none.
const hostsTime = 5 * time.Second

// watchHosts keeps the SerialHosts up to date until ctx is done. It returns within hostsTime.
func (c *Controller) watchHosts(ctx context.Context) (err error) {
	if c.hosts, err = serialdevice.StartHosts(ctx, c.Dynamic, c.wake); err != nil {
		return err
	}
	for began := time.Now(); !c.hosts.HasAll() && time.Since(began) < hostsTime && ctx.Err() == nil; {
		time.Sleep(hostsTime / 100)
	}
	return nil
}

// agentAPI is the part of client.Client that watchAsMember needs.
type agentAPI interface {
	Watch(ctx context.Context, list client.List, each func(text []byte) error) error
	StatusAnswer(ctx context.Context) (client.StatusAnswer, error)
}

// watchAsMember calls each with the agent's devices, at once and after each change. It returns when the agent stops,
// or with an error of judge. A lockout need not change the devices, so it also checks every secretPause.
func watchAsMember(ctx context.Context, agent agentAPI, judge func(client.StatusAnswer) error, each func([]client.Device)) error {
	var checking sync.WaitGroup
	defer checking.Wait()
	ctx, end := context.WithCancelCause(ctx)
	defer end(nil)

	check := func() error {
		status, err := agent.StatusAnswer(ctx)
		if err != nil {
			return err
		}
		return judge(status)
	}
	checking.Go(func() {
		for {
			select {
			case <-ctx.Done():
				return
			case <-time.After(secretPause):
			}
			if err := check(); errors.Is(err, errLockedOut) {
				end(err)
			}
		}
	})

	pluggedBefore := math.MaxInt
	err := agent.Watch(ctx, client.ListDevices, func(text []byte) error {
		var list client.DevicesAnswer
		if err := json.Unmarshal(text, &list); err != nil {
			return err
		}

		// A lockout only takes devices away. Other changes need not wait for the status, which pings offline members.
		plugged := len(serialdevice.Plugged(list.Devices))
		if plugged < pluggedBefore {
			if err := check(); err != nil {
				return err
			}
		}
		pluggedBefore = plugged
		each(list.Devices)
		return nil
	})
	if cause := context.Cause(ctx); errors.Is(cause, errLockedOut) {
		return cause
	}
	return err
}

// checkAgent is checkMember with the present objects.
func (c *Controller) checkAgent(status client.StatusAnswer) error {
	devices, _ := c.known.All() // the loop reports an unreadable object
	return checkMember(status, c.hosts.All(), devices)
}

// checkMember returns errLockedOut if the members refuse the agent, or if it knows no member although other nodes
// have an agent, and a device is ready at a different member.
//
// A SerialHost alone is no evidence, because it stays while its node is off, and the agent forgets that node after a week.
func checkMember(status client.StatusAnswer, hosts serialdevice.Hosts, devices []serialdevice.SerialDevice) error {
	for _, p := range status.ProblemDetails {
		if p.Code == problem.SecretOutdated || p.Code == problem.IdentityRemoved {
			return fmt.Errorf("%w: node %s has the problem %s", errLockedOut, status.Node, p.Code)
		}
	}

	isReadyElsewhere := func(d serialdevice.SerialDevice) bool {
		return d.Status.Is(serialdevice.Ready) && d.Status.NodeID != status.ID.String()
	}
	if len(status.Nodes) > 1 || !slices.ContainsFunc(devices, isReadyElsewhere) {
		return nil
	}
	for _, name := range hosts.Names() {
		h := hosts[name]
		isOther := name != status.Node && h.NodeID != "" && h.NodeID != status.ID.String()
		if isOther {
			return fmt.Errorf("%w: node %s has not reached any other node; if %s is off, run: kubectl delete serialhost %[3]s",
				errLockedOut, status.Node, name)
		}
	}
	return nil
}

// noteAgent records whether the agent's devices can be used, and reports whether ControllerHealthy may have changed.
func (c *Controller) noteAgent(ctx context.Context, err error) bool {
	var lockout error
	if errors.Is(err, errLockedOut) {
		lockout, err = err, nil
	}
	hasChanged := c.noteFault(ctx, faultLockedOut, lockout)
	return c.noteFault(ctx, faultAgent, err) || hasChanged
}
