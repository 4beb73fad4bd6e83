package resolver

import (
	"context"
	"errors"
	"maps"
	"reflect"
	"slices"
	"strings"
	"time"

	"github.com/serialspan/serialspan/bridge/use"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/chans"
	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/registry"
)

const (
	// takeoverWait is how long Target waits for a host of a gateway with standby. Package use gives an attempt 5 s.
	takeoverWait = 4500 * time.Millisecond
	// reportWaitingAfter is how long that host may take to respond before the other hosts are notified.
	reportWaitingAfter = 300 * time.Millisecond
	// pollInterval is the shortest time between two lookups in the registry during takeoverWait.
	pollInterval = 100 * time.Millisecond
)

// standbyIn returns the standby record of the device in a result of Find, or nil if the device has no
// standby.
func standbyIn(places []registry.Status, err error) *registry.Standby {
	if away, ok := errors.AsType[*registry.AwayError](err); ok {
		return away.Device.Standby
	} else if err != nil {
		return nil
	}
	return places[0].Standby
}

// gatewayTarget is like target, for a gateway with standby. It pings the active host, since gossip
// needs half a minute to detect a dead one. While that host does not respond, gatewayTarget notifies
// the other hosts, and waits for one of them to take over. It skips the ping if a metered host is known
// to refuse the program.
func (r *Resolver) gatewayTarget(ctx context.Context, query, name string) (use.Target, error) {
	ctx, cancel := context.WithTimeout(ctx, takeoverWait)
	defer cancel()

	var unresponsive []identity.NodeID
	for {
		pause := time.After(pollInterval)
		places, err := r.config.Registry.Find(r.withNodeID(query), r.known(query))
		away, isAway := errors.AsType[*registry.AwayError](err)
		switch {
		case err == nil:
			at := slices.IndexFunc(places, func(s registry.Status) bool { return !slices.Contains(unresponsive, s.Owner) })
			if at < 0 {
				at = 0
				unresponsive = nil
			}

			skipPing := places[at].OwnerAlive && r.config.Refuses(places[at].Owner) && !r.config.HasSession(query)
			if skipPing || r.pingOrReportWaiting(ctx, places[at].Owner, name) {
				return targetOf(places[at]), nil
			}
			unresponsive = append(unresponsive, places[at].Owner)
			err = r.config.Registry.Offline(r.withNodeID(query), places[0])
		case !isAway || away.Device.Standby == nil:
			return use.Target{}, err
		case away.Device.Standby.Role == registry.RoleListening:
			r.config.ReportWaiting(name) // this ends the host's pause
		case !away.Device.IsUnpublished() || strings.Contains(query, "@"):
			return use.Target{}, err
		}

		if !chans.Wait(ctx, pause) {
			return use.Target{}, err
		}
	}
}

// pingOrReportWaiting returns the result of Cluster.Answers. If the response is late or missing, it
// notifies the other hosts of the gateway.
func (r *Resolver) pingOrReportWaiting(ctx context.Context, host identity.NodeID, name string) bool {
	late := time.AfterFunc(reportWaitingAfter, func() { r.config.ReportWaiting(name) })
	answers := r.config.Cluster.Answers(ctx, host)
	if late.Stop() && !answers {
		r.config.ReportWaiting(name)
	}
	return answers
}

// FollowStandby stores which hosts may take over the gateways that this host has opened. Call it after
// the registry has changed. The stored copy is needed after a restart, when the registry may lack the
// records of a dead host.
func (r *Resolver) FollowStandby() {
	r.opened.Set(func(all map[string]openedStick) (map[string]openedStick, bool) {
		var next map[string]openedStick
		for query, stick := range all {
			if trusts := r.config.Registry.Trusts(stick.opened()); !reflect.DeepEqual(trusts, stick.Trusts) {
				if next == nil {
					next = maps.Clone(all)
				}
				stick.Trusts = trusts
				next[query] = stick
			}
		}
		return next, next != nil
	})
}
