package reports

import (
	"cmp"
	"context"
	"encoding/json"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/agent/cluster"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/agent/events/journal"
	"github.com/serialspan/serialspan/mesh/identity"
)

// reportRequest is the request of cluster.ReportProtocol. The answer is a list of client.DeviceReport.
type reportRequest struct {
	// Device is the name under which the node publishes it. Empty: all devices, without events.
	// reachability.OutdatedMembers sends "@", which no device has.
	Device string `json:"device"`
	// Timeline is the number of events wanted, about the device and the owner's agent. The answer then also has the
	// device's Day. 0 asks only for the device's last events. Releases up to 0.2.0 neither send nor read it.
	Timeline int `json:"story,omitempty"`
}

// maxReports is how many devices are in an answer at most, and how many nodes are asked.
const maxReports = 64

// reportsOf asks a node about one of its devices, or about all.
func (rep *Reporter) reportsOf(ctx context.Context, owner identity.NodeID, request reportRequest) (all []client.DeviceReport, err error) {
	if owner == rep.mesh.Self() {
		return rep.localReports(request, owner), nil
	}
	ctx, cancel := rep.config.Cluster.WithTimeoutFor(ctx, owner, cluster.RequestTimeout)
	defer cancel()
	err = rep.config.Cluster.Ask(ctx, owner, cluster.ReportProtocol, request, &all)
	for i := range all { // this node sets these fields itself, because the owner could send false ones
		all[i].API = client.Version
		all[i].Node = rep.config.Cluster.NameOf(owner)
		all[i].Age = nil
	}
	return all, err
}

// Reports implements web.DeviceReports.
func (rep *Reporter) Reports(ctx context.Context) map[identity.NodeID][]client.DeviceReport {
	owners := map[identity.NodeID]bool{}
	for _, d := range rep.config.Cluster.Registry.Devices() {
		if d.OwnerAlive && rep.config.Monitor.Silence.Of(d.Owner) == 0 && !rep.config.Cluster.IsMetered(d.Owner) {
			owners[d.Owner] = true
		}
	}
	for _, m := range rep.mesh.Members() {
		if m.Distant { // an open page would otherwise keep paths to all sites
			delete(owners, m.ID)
		}
	}
	var mu sync.Mutex
	var asking sync.WaitGroup
	all := map[identity.NodeID][]client.DeviceReport{}
	for _, owner := range slices.Collect(maps.Keys(owners))[:min(len(owners), maxReports)] {
		asking.Go(func() {
			reports, err := rep.reportsOf(ctx, owner, reportRequest{})
			if err != nil {
				rep.log.Debug("host does not report on its devices", "node", owner.Short(), "err", err)
				return
			}
			mu.Lock()
			defer mu.Unlock()
			all[owner] = reports
		})
	}
	asking.Wait()
	return all
}

// serveReport answers any member.
func (rep *Reporter) serveReport(_ context.Context, request reportRequest, from identity.NodeID) any {
	return rep.localReports(request, from)
}

// localReports returns the reports about one device of this node, or about all, as far as the
// rules show them to the asking member.
func (rep *Reporter) localReports(request reportRequest, from identity.NodeID) []client.DeviceReport {
	device := request.Device
	sessions := map[string][]client.Session{}
	for _, s := range rep.Sessions() {
		if s.Role == "owner" {
			sessions[s.Device] = append(sessions[s.Device], s)
		}
	}
	traffic := rep.Traffic()
	all := []client.DeviceReport{}
	for _, name := range slices.Sorted(maps.Keys(traffic)) {
		if (device != "" && device != name) || len(all) == maxReports {
			continue
		}
		r := client.DeviceReport{
			API: client.Version, Device: name, Node: rep.config.Settings.AtStart().Node.Name,
			Traffic: new(traffic[name]), Hour: new(rep.config.Events.Hour(name)), Sessions: sessions[name],
		}
		r.Restricted = from != rep.mesh.Self() && !rep.config.Owner.Publisher.Shows(name, from)
		if r.Restricted {
			for i := range r.Sessions {
				r.Sessions[i].User = ""
			}
		}
		if device != "" {
			rep.addEvents(&r, request)
			r.Modbus = slices.DeleteFunc(rep.config.Owner.Publisher.ModbusUnits(), func(u client.ModbusUnit) bool { return u.Device != name })
		}
		all = append(all, r)
	}
	return all
}

// addEvents adds to the report on a device of this node the events that a member asks for.
func (rep *Reporter) addEvents(r *client.DeviceReport, request reportRequest) {
	now := time.Now()
	switch {
	case r.Restricted:
		r.Events = rep.config.Events.Public(r.Device, now)
	case request.Timeline > 0:
		r.Events = rep.config.Events.Timeline(journal.Subject{Device: r.Device, Node: r.Node, IsShared: true}, now)
		r.Day = new(rep.config.Events.Day(r.Device, r.Node, now))
	default:
		r.Events = rep.config.Events.Own(r.Device, now)
	}
	r.Events = lastOf(r.Events, cmp.Or(max(0, request.Timeline), maxOwnEvents))
	for size := jsonSize(r.Events); size > cluster.MaxAnswer/2; size = jsonSize(r.Events) {
		r.Events = lastOf(r.Events, len(r.Events)*3/4)
	}
}

func lastOf(events []client.Event, limit int) []client.Event {
	return events[max(0, len(events)-limit):]
}

func jsonSize(events []client.Event) int {
	text, _ := json.Marshal(events) // the types of the API can be encoded
	return len(text)
}
