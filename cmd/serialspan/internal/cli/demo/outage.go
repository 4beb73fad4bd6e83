package demo

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/serialspan/serialspan/cmd/serialspan/internal/chans"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/cli/poll"
	"github.com/serialspan/serialspan/registry/naming"
)

const (
	// cutTime is how long the edge is cut off from both other hosts.
	cutTime = 3 * time.Second
	// freshReadings is how many new readings must arrive on the expected path to finish a step.
	freshReadings = 20
)

var errReadings = errors.New("readings were lost or duplicated; run \"serialspan demo --outage --verbose\" to see why")

// showOutages causes two network faults while the reader runs, and prints what the reader measures.
func (d *demo) showOutages(ctx context.Context) error {
	if err := d.measure(ctx, "direct"); err != nil {
		return err
	}
	fmt.Fprint(d.Out, "Blocking the direct path between them...\n")
	d.firewall.block(d.consumer.Status().Listen)
	if err := d.measure(ctx, "via cloud"); err != nil {
		return err
	}
	fmt.Fprintf(d.Out, "Cutting \"edge\" off for %.0f s, then unblocking all paths...\n", cutTime.Seconds())
	d.firewall.block(d.consumer.Status().Listen, d.cloud.Status().Listen)
	chans.Sleep(ctx, cutTime) // if ctx ends, measure reports the cause
	d.firewall.block()
	return d.measure(ctx, "direct")
}

// measure waits until the meter's session uses path and delivers new readings. It then prints the
// reader's tally since the previous call.
func (d *demo) measure(ctx context.Context, path string) error {
	ctx, cancel := context.WithTimeoutCause(ctx, demoTimeout, errTimeout)
	defer cancel()

	err := poll.Until(ctx, "the path is "+path, func() bool {
		sessions := d.edge.Sessions()
		return len(sessions) > 0 && sessions[0].Path == path
	})
	if err != nil {
		return err
	}

	var t tally
	last := d.meter.sent.Load() + freshReadings
	err = poll.Until(ctx, "new readings arrive", func() (ok bool) {
		t, ok = d.reader.endPeriod(last)
		return ok
	})
	if err != nil {
		return err
	}

	fmt.Fprintf(d.Out, "  path %-9s  longest pause %.1f s  %d readings received, %d lost, %d duplicated\n",
		naming.Printable(path), t.longestPause.Seconds(), t.received, t.lost, t.duplicated)
	if d.Once && t.lost+t.duplicated > 0 {
		return errReadings
	}
	return nil
}
