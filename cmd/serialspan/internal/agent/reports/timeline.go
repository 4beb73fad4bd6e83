package reports

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/agent/events/journal"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/agent/metered"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/control"
	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/registry"
)

const (
	// shortTimeline is how many events Report asks for. The web UI asks every two seconds.
	shortTimeline = 20
	// wholeTimeline requests all events, because it exceeds the capacity of a journal.
	wholeTimeline = 1000
	// maxOwnEvents is the number of events that are returned if a request does not ask for a timeline.
	maxOwnEvents = 50
)

// Report implements web.DeviceReports. It is like Timeline, but returns only the latest events.
func (rep *Reporter) Report(ctx context.Context, device string) (client.DeviceReport, error) {
	return rep.report(ctx, device, rep.metered.Open)
}

// FollowReport implements web.DeviceReports.
func (rep *Reporter) FollowReport(ctx context.Context, device string) (client.DeviceReport, error) {
	return rep.report(ctx, device, rep.metered.Follow)
}

// report returns the short timeline of a device. If the owner is metered, fromCache decides whether to ask
// the owner or to return a cached report.
func (rep *Reporter) report(
	ctx context.Context, device string, fromCache func(context.Context, registry.Status, metered.Ask) (client.DeviceReport, error),
) (client.DeviceReport, error) {
	ask := func(ctx context.Context) (client.DeviceReport, error) {
		return rep.timeline(ctx, device, shortTimeline)
	}
	subject, owner, err := rep.findSubject(ctx, device)
	switch {
	case err != nil:
		return client.DeviceReport{}, err
	case owner.IsZero() || !rep.config.Cluster.IsMetered(owner):
		return ask(ctx)
	}
	return fromCache(ctx, rep.config.Cluster.Entry(owner, subject.Device), ask)
}

// Timeline implements control.Reporter.
func (rep *Reporter) Timeline(ctx context.Context, device string) (client.DeviceReport, error) {
	return rep.timeline(ctx, device, wholeTimeline)
}

// timeline returns the owner's report on a device, with up to limit of the latest events from both hosts.
func (rep *Reporter) timeline(ctx context.Context, device string, limit int) (client.DeviceReport, error) {
	subject, owner, err := rep.findSubject(ctx, device)
	if err != nil {
		return client.DeviceReport{}, err
	}

	report := client.DeviceReport{API: client.Version, Device: subject.Device, Node: subject.Node}
	var all []client.DeviceReport
	if !owner.IsZero() {
		all, err = rep.reportsOf(ctx, owner, reportRequest{Device: subject.Device, Timeline: limit})
	}

	self := rep.config.Settings.AtStart().Node.Name
	switch {
	case owner.IsZero():
		report.Note = fmt.Sprintf("no host publishes %s now, so these are only the events from %s", subject.Device, self)
	case err != nil || len(all) != 1:
		rep.log.Debug("owner does not report on its device", "device", report.Device, "node", owner.Short(), "err", err)
		report.Note = fmt.Sprintf("%s is not responding, so these are only the events from %s", subject.Node, self)
	default:
		report = all[0]
		report.Device = subject.Device
		report.Note = ""
		if report.Restricted {
			report.Note = fmt.Sprintf("%s is not in the device's allow list, so %s omits program details and stored events", self, subject.Node)
		}
	}

	if owner == rep.mesh.Self() {
		// The merge below adds this host's events, which would otherwise appear twice.
		report.Events = nil
		report.Day = nil
	}
	now := time.Now()
	report.Events = lastOf(journal.Merge(self, rep.config.Events.Timeline(subject, now), subject.Node, report.Events), limit)
	report.Day = new(journal.MergeDays(rep.config.Events.Day(subject.Device, subject.Node, now), report.Day))
	return report, nil
}

// findSubject returns the device that NAME or NAME@NODE refers to, and its owner. The owner is zero if the
// name appears only in this host's events, as after a restart while the owner is offline.
func (rep *Reporter) findSubject(ctx context.Context, device string) (journal.Subject, identity.NodeID, error) {
	rep.config.Consumer.AwaitDevice(ctx, device)
	status, err := rep.config.Consumer.Resolver.Resolve(device)
	if away, ok := errors.AsType[*registry.AwayError](err); ok {
		status, err = away.Device, nil
	}
	if err == nil {
		return journal.Subject{Device: status.Device.Name, Node: rep.config.Cluster.NameOf(status.Owner), IsShared: status.Conflict}, status.Owner, nil
	}
	err = control.APIError(err)
	name, node, hasNode := strings.Cut(device, "@")
	last, isKnown := rep.config.Events.LastNode(name, node)
	isMissing := errors.Is(err, client.NotFound) || errors.Is(err, client.Away)
	if !isKnown || !isMissing {
		return journal.Subject{}, identity.NodeID{}, err
	}
	return journal.Subject{Device: name, Node: last, IsShared: hasNode}, identity.NodeID{}, nil
}
