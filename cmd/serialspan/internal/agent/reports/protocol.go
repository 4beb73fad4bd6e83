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

// reportRequest is the request of cluster.ReportProtocol. The response is a list of client.DeviceReport.
type reportRequest struct {
	// Device is the name under which the owner publishes the device. If it is empty, the owner reports on
	// all its devices, without events.
	Device string `json:"device"`
	// Timeline is the requested number of events about the device and the owner's agent. If it is set, the
	// response also includes the device's Day. With 0, only the device's latest events are returned.
	Timeline int `json:"story,omitempty"`
}

// maxReports limits both the number of devices in a response and the number of owners that Reports asks.
const maxReports = 64

// reportsOf asks an owner for the report on one of its devices, or on all of them.
func (rep *Reporter) reportsOf(ctx context.Context, owner identity.NodeID, request reportRequest) (all []client.DeviceReport, err error) {
	if owner == rep.mesh.Self() {
		return rep.localReports(request, owner), nil
	}
	ctx, cancel := rep.config.Cluster.WithTimeoutFor(ctx, owner, cluster.RequestTimeout)
	defer cancel()
	err = rep.config.Cluster.Ask(ctx, owner, cluster.ReportProtocol, request, &all)
	for i := range all { // set these fields locally, because the owner could send false values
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
		if m.Distant { // otherwise an open page would keep paths to all sites alive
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

// serveReport handles a report request. Any member may send one.
func (rep *Reporter) serveReport(_ context.Context, request reportRequest, from identity.NodeID) any {
	return rep.localReports(request, from)
}

// localReports returns the report on one device of this host, or on all of them. It omits the details that
// the rules hide from the requesting member.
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

// addEvents adds the requested events to the report on a local device.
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
	for size := jsonSize(r.Events); size > cluster.MaxResponse/2; size = jsonSize(r.Events) {
		r.Events = lastOf(r.Events, len(r.Events)*3/4)
	}
}

func lastOf(events []client.Event, limit int) []client.Event {
	return events[max(0, len(events)-limit):]
}

func jsonSize(events []client.Event) int {
	text, _ := json.Marshal(events) // all API types can be encoded
	return len(text)
}
