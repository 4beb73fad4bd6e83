package main

import (
	"context"
	"encoding/json"
	"fmt"
	"sync"
	"time"

	"github.com/spf13/cobra"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/chans"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/cli/output"
)

const (
	pingInterval = time.Second // time between two pings
	pingTimeout  = 5 * time.Second
	// pingRoundTrips is the number of round trips that a ping may need: the WireGuard handshake, the QUIC
	// handshake and the ping itself.
	pingRoundTrips = 3
)

func (a *app) pingCommand() *cobra.Command {
	c := &cobra.Command{
		Use:   "ping NODE",
		Short: "Show the round-trip time, path and clock offset to a member",
		Args:  oneArg("the name, alias or NodeID of a member"),
	}

	asJSON := c.Flags().Bool("json", false, "print JSON ("+client.Version+") for scripts, one object per line")
	count := c.Flags().IntP("count", "c", 4, "number of pings; 0 runs until Ctrl-C")

	c.RunE = func(c *cobra.Command, args []string) error {
		if *count < 0 {
			return wrongUsage("ping %q: --count %d is negative; use 0 or more", args[0], *count)
		}

		agent := a.client()
		pause := time.Tick(pingInterval)
		for n := 1; ; n++ {
			pong, err := ping(c.Context(), agent, args[0])
			if c.Context().Err() != nil {
				return nil // the user pressed Ctrl-C
			}
			if err == nil {
				err = a.printPong(pong, *asJSON)
			}
			if err != nil || n == *count {
				return err
			}
			if !chans.Wait(c.Context(), pause) {
				return nil
			}
		}
	}

	return a.complete(c, nodeNames)
}

func ping(ctx context.Context, agent *client.Client, node string) (client.Pong, error) {
	ctx, cancel := context.WithCancelCause(ctx)
	var waiting sync.WaitGroup
	defer waiting.Wait()
	defer cancel(nil)
	waiting.Go(func() { cancel(awaitPingTimeout(ctx, agent, node)) })
	pong, err := agent.Ping(ctx, node)
	if err != nil && ctx.Err() != nil {
		err = context.Cause(ctx)
	}
	return pong, err
}

// awaitPingTimeout blocks until the ping times out or ctx ends, and returns the timeout error. To allow for
// slow links, it asks the agent for the member's round-trip time after half of pingTimeout. It then extends
// the timeout by pingRoundTrips round trips.
func awaitPingTimeout(ctx context.Context, agent *client.Client, node string) error {
	began := time.Now()
	limit := pingTimeout
	chans.Sleep(ctx, limit/2)
	queryCtx, cancel := context.WithDeadline(ctx, began.Add(limit))
	defer cancel()
	nodes, _ := agent.Nodes(queryCtx) // on error, the timeout is not extended
	for _, n := range nodes {
		if n.ID.Matches(node, n.Name) {
			limit = max(limit, pingTimeout+time.Duration(pingRoundTrips*n.RTT*float64(time.Millisecond)).Truncate(time.Second))
		}
	}
	chans.Sleep(ctx, limit-time.Since(began))
	return client.Errorf(client.Away, "\"serialspan nodes\" shows its state", "ping %q: no response within %v", node, limit)
}

func (a *app) printPong(p client.Pong, asJSON bool) error {
	if asJSON {
		data, err := json.Marshal(client.PingAnswer{API: client.Version, Pong: p})
		if err == nil {
			_, err = fmt.Fprintf(output.Escaping(a.out), "%s\n", data)
		}
		return err
	}
	path := p.Path
	if p.Endpoint != "" {
		path += " " + p.Endpoint
	}
	loss := ""
	if p.Lost != (client.Loss{}) {
		loss = fmt.Sprintf("  lost: %d%% to it, %d%% from it", p.Lost.To, p.Lost.From)
	}
	page := output.NewPage(a.out)
	page.Entry(0, p.Node, "", fmt.Sprintf("%.2f ms  %s  %s%s", p.RTT, path, skewText(time.Duration(p.Skew)), loss))
	return page.Write(a.out, a.err)
}

// skewText describes the offset between another member's wall clock and this host's.
func skewText(skew time.Duration) string {
	switch {
	case skew.Abs() < time.Second:
		return "clocks agree"
	case skew < 0:
		return "its clock is " + output.Since(-skew) + " behind"
	}
	return "its clock is " + output.Since(skew) + " ahead"
}
