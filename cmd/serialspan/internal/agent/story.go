package agent

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/agent/events/journal"
	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/registry"
)

const (
	// shortStory is how many events Report asks for. The web UI asks every two seconds.
	shortStory = 20
	// wholeStory is more events than a journal has.
	wholeStory = 1000
	// maxOwnEvents is how many events a member gets that asks for no story.
	maxOwnEvents = 50
)

// Report implements web.Agent. It is Story with the last events only.
func (a *Agent) Report(ctx context.Context, device string) (client.DeviceReport, error) {
	return a.report(ctx, device, a.sparing.reports.Open)
}

// FollowReport implements web.Agent.
func (a *Agent) FollowReport(ctx context.Context, device string) (client.DeviceReport, error) {
	return a.report(ctx, device, a.sparing.reports.Follow)
}

// Story implements control.Agent.
func (a *Agent) Story(ctx context.Context, device string) (client.DeviceReport, error) {
	return a.story(ctx, device, wholeStory)
}

// story returns the owner's report on a device, with the last events of both hosts.
func (a *Agent) story(ctx context.Context, device string, most int) (client.DeviceReport, error) {
	subject, owner, err := a.findSubject(ctx, device)
	if err != nil {
		return client.DeviceReport{}, err
	}
	report := client.DeviceReport{API: client.Version, Device: subject.Device, Node: subject.Node}
	var all []client.DeviceReport
	if !owner.IsZero() {
		all, err = a.reportsOf(ctx, owner, reportRequest{Device: subject.Device, Story: most})
	}
	self := a.options.Config.Node.Name
	switch {
	case owner.IsZero():
		report.Note = fmt.Sprintf("no host publishes %s now, so these are only the events of %s", subject.Device, self)
	case err != nil || len(all) != 1:
		a.log.Debug("owner does not report on its device", "device", report.Device, "node", owner.Short(), "err", err)
		report.Note = fmt.Sprintf("%s does not answer, so these are only the events of %s", subject.Node, self)
	default:
		report = all[0]
		report.Device, report.Note = subject.Device, ""
		if report.Restricted {
			report.Note = fmt.Sprintf("%s is not in allow of the device's rule, so %s leaves out programs and its stored events", self, subject.Node)
		}
	}
	if owner == a.mesh.Self() {
		report.Events, report.Day = nil, nil // this host's own have them
	}
	now := time.Now()
	report.Events = lastOf(journal.Merge(self, a.events.Story(subject, now), subject.Node, report.Events), most)
	report.Day = new(journal.MergeDays(a.events.Day(subject.Device, subject.Node, now), report.Day))
	return report, nil
}

// findSubject returns the device that NAME or NAME@NODE means, and its owner. The owner is zero if only
// this host's events know the name, as after a restart while the owner is off.
func (a *Agent) findSubject(ctx context.Context, device string) (journal.Subject, identity.NodeID, error) {
	a.AwaitDevice(ctx, device)
	status, err := a.resolver.Resolve(device)
	if away, ok := errors.AsType[*registry.AwayError](err); ok {
		status, err = away.Device, nil
	}
	if err == nil {
		return journal.Subject{Device: status.Device.Name, Node: a.nameOf(status.Owner), IsShared: status.Conflict}, status.Owner, nil
	}
	err = controlError(err)
	name, node, hasNode := strings.Cut(device, "@")
	last, isKnown := a.events.LastNode(name, node)
	if !isKnown || !errors.Is(err, client.NotFound) && !errors.Is(err, client.Away) {
		return journal.Subject{}, identity.NodeID{}, err
	}
	return journal.Subject{Device: name, Node: last, IsShared: hasNode}, identity.NodeID{}, nil
}

// addEvents adds to the report on a device of this node the events that a member asks for.
func (a *Agent) addEvents(r *client.DeviceReport, request reportRequest) {
	now := time.Now()
	switch {
	case r.Restricted:
		r.Events = a.events.Public(r.Device, now)
	case request.Story > 0:
		r.Events = a.events.Story(journal.Subject{Device: r.Device, Node: r.Node, IsShared: true}, now)
		r.Day = new(a.events.Day(r.Device, r.Node, now))
	default:
		r.Events = a.events.Own(r.Device, now)
	}
	r.Events = lastOf(r.Events, cmp.Or(max(0, request.Story), maxOwnEvents))
	for size := jsonSize(r.Events); size > maxAnswer/2; size = jsonSize(r.Events) {
		r.Events = lastOf(r.Events, len(r.Events)*3/4)
	}
}

func lastOf(events []client.Event, most int) []client.Event { return events[max(0, len(events)-most):] }

func jsonSize(events []client.Event) int {
	text, _ := json.Marshal(events) // the types of the API can be encoded
	return len(text)
}
