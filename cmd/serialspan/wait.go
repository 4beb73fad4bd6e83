package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/chans"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/cli/view"
)

const (
	// waitPoll is the pause between two checks. The checks cause no network traffic.
	waitPoll = 200 * time.Millisecond
	// checkTimeout is how long the agent may take to respond to one check.
	checkTimeout = 2 * time.Second
)

// Texts for the --wait flag of run and console.
const (
	waitUsage   = "wait for as long as the device is in use, and never take it"
	takeAndWait = "--take and --wait cannot be combined; use only one of them"
)

func (a *app) waitCommand() *cobra.Command {
	c := &cobra.Command{
		Use:   "wait [NAME...]",
		Short: "Wait until the agent is running and devices are present",
		Long: "wait exits once the agent is running, and each device is present and its host is online. After a start of the agent, it " +
			"also waits until the attachments of these devices are set up, or all attachments if you name no device. It opens nothing, and checks " +
			"neither access nor whether a device is in use. To wait for a busy device, use \"serialspan run --wait\".\n\n" +
			"On a timeout, it prints the cause. The exit code is then 5 if the agent is not running, and 3 if a device is missing.",
	}

	timeout := c.Flags().Duration("timeout", time.Minute, "give up after this `time`; 0 waits indefinitely")
	c.RunE = func(c *cobra.Command, names []string) error {
		if *timeout < 0 {
			return wrongUsage("--timeout cannot be negative; use a duration such as 2m")
		}
		if slices.Contains(names, "") {
			return wrongUsage("wait: a device name is empty; specify NAME or NAME@NODE")
		}

		for began := time.Now(); ; {
			// Create the client each time: the default socket path depends on which socket exists.
			agent := a.client()
			err := checkPresent(c.Context(), agent, names)
			switch {
			case err == nil || errors.Is(err, client.Invalid):
				return err
			case *timeout > 0 && time.Since(began) >= *timeout:
				return withClusterFault(c.Context(), agent, fmt.Errorf("timed out after %v: %w", *timeout, err))
			case !chans.Sleep(c.Context(), waitPoll):
				return fmt.Errorf("interrupted: %w", err)
			}
		}
	}

	return a.complete(c, deviceNames)
}

// checkPresent returns an error if the agent is not running or any of the named devices is not ready.
func checkPresent(ctx context.Context, agent *client.Client, names []string) error {
	ctx, cancel := context.WithTimeout(ctx, checkTimeout)
	defer cancel()
	nodes, err := agent.Nodes(ctx)
	if err != nil {
		return err
	}
	var missing []error
	for _, name := range names {
		found, err := agent.Resolve(ctx, name)
		isOnline := slices.ContainsFunc(nodes, func(n client.Node) bool { return n.ID == found.Device.NodeID && n.State == client.NodeAlive })
		if errors.Is(err, context.DeadlineExceeded) { // an agent that has just started delays its response
			err = client.Errorf(client.NotFound, "try a longer --timeout", "device %q: the agent is still looking for it", name)
		} else if err == nil && !isOnline {
			err = client.Errorf(client.Away, "see \"serialspan status\"", "device %q: its host %s is not known to be online", name, found.Device.Node)
		}
		missing = append(missing, err)
	}
	if err := errors.Join(missing...); err != nil {
		return err
	}
	return checkAttached(ctx, agent, names)
}

// checkAttached returns an error if the agent has not yet tried to set up an attachment of the named devices. Without
// names, it checks all attachments.
func checkAttached(ctx context.Context, agent *client.Client, names []string) error {
	attachments, err := agent.Attachments(ctx)
	if err != nil {
		return err
	}

	for _, a := range attachments {
		isStarting := a.Unopened && a.State == client.AttachmentWaiting && a.Error == ""
		isNamed := slices.ContainsFunc(names, func(name string) bool { return withoutNode(name) == withoutNode(a.Device) })
		if isStarting && (isNamed || len(names) == 0) {
			return client.Errorf(client.NotFound, "try a longer --timeout", "device %q: the agent is still setting up %s", a.Device, a.Where)
		}
	}
	return nil
}

// withoutNode returns the NAME of NAME@NODE.
func withoutNode(query string) string {
	name, _, _ := strings.Cut(query, "@")
	return name
}

// withClusterFault adds a possible cause to the error for a missing device, if this host is cut off from its
// cluster. It returns other errors unchanged.
func withClusterFault(ctx context.Context, agent *client.Client, err error) error {
	if !errors.Is(err, client.NotFound) && !errors.Is(err, client.Away) {
		return err
	}
	return errors.Join(err, view.ClusterFault(quickStatus(ctx, agent)))
}

// quickStatus returns the agent's status for an optional hint, or the zero value if the agent does not respond.
func quickStatus(ctx context.Context, agent *client.Client) client.StatusAnswer {
	ctx, cancel := context.WithTimeout(ctx, checkTimeout)
	defer cancel()
	status, _ := agent.StatusAnswer(ctx)
	return status
}
