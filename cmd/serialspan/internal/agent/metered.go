package agent

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/bridge/session"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/agent/consumer/waits"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/agent/metered"
	"github.com/serialspan/serialspan/mesh"
	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/mesh/problem"
	"github.com/serialspan/serialspan/registry"
)

const (
	// A metered owner is asked about idle waits checkBurst times in a row, and then once in checkEvery.
	checkBurst, checkEvery = 20, time.Hour
	// meteredHeard is how long a metered member counts as answering without a ping. Gossip pings it
	// after a minute of silence.
	meteredHeard = 2 * time.Minute
	// rulesSettle is how long the publisher gets to apply new rules, before refused members hear of them.
	rulesSettle = time.Second
)

// sparing has the parts of package metered.
type sparing struct {
	reports  *metered.Reports
	refusals *metered.Refusals // by other owners
	refused  metered.Refused   // by this one
	checks   metered.Allowance // of idle waits
	newRules chan struct{}     // capacity 1
}

func (a *Agent) openSparing() {
	a.sparing = &sparing{
		reports: metered.NewReports(), refusals: metered.NewRefusals(metered.RefusalsConfig{Dial: a.dialSession, Entry: a.entry}),
		checks: metered.Allowance{Burst: checkBurst, Every: checkEvery}, newRules: make(chan struct{}, 1),
	}
}

// isMetered reports whether it costs money to reach a member.
func (a *Agent) isMetered(id identity.NodeID) bool {
	return id != a.mesh.Self() && a.mesh.IsMetered(id)
}

// report returns the short story of a device. That of a metered owner comes through kept.
func (a *Agent) report(ctx context.Context, device string, kept func(context.Context, registry.Status, metered.Ask) (client.DeviceReport, error)) (client.DeviceReport, error) {
	ask := func(ctx context.Context) (client.DeviceReport, error) { return a.story(ctx, device, shortStory) }
	subject, owner, err := a.findSubject(ctx, device)
	switch {
	case err != nil:
		return client.DeviceReport{}, err
	case owner.IsZero() || !a.isMetered(owner):
		return ask(ctx)
	}
	return kept(ctx, a.entry(owner, subject.Device), ask)
}

// mayCheck reports whether an owner may be asked about an idle wait now.
func (a *Agent) mayCheck(owner identity.NodeID) bool {
	return !a.isMetered(owner) || a.sparing.checks.Take(owner)
}

// isNarrow reports whether the path to the owner of an idle wait drops large datagrams.
func (a *Agent) isNarrow(ctx context.Context, owner identity.NodeID) bool {
	if a.isMetered(owner) { // each measurement sends large ones
		return a.narrow.Cause(owner) != ""
	}
	return a.narrow.IsNarrow(ctx, owner)
}

// answersWait reports whether the owner of a wait answers. If it may not be asked, it must have been heard
// lately, and since the wait began.
func (a *Agent) answersWait(ctx context.Context, owner identity.NodeID, w waits.Wait) bool {
	if a.mayCheck(owner) {
		return a.answers(ctx, owner)
	}
	return slices.ContainsFunc(a.mesh.Members(), func(m mesh.Member) bool {
		return m.ID == owner && m.Path != "" && m.Heard >= 0 && m.Heard < min(w.For, meteredHeard)
	})
}

// noteRefusal notes a member that may keep this node's refusal of its session, which ended with err.
func (a *Agent) noteRefusal(member identity.NodeID, err error) {
	if closed, ok := errors.AsType[*session.CloseError](err); ok && a.isMetered(member) {
		a.sparing.refused.Add(member, closed.Code)
	}
}

func (s *sparing) rulesChanged() {
	select {
	case s.newRules <- struct{}{}:
	default:
	}
}

// tellRefused tells the members that this node has refused when its rules change, until ctx is done.
func (a *Agent) tellRefused(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-a.sparing.newRules:
		}
		select {
		case <-ctx.Done():
			return
		case <-time.After(rulesSettle):
		}
		var telling sync.WaitGroup
		for _, member := range a.sparing.refused.Take() {
			telling.Go(func() {
				ctx, cancel := context.WithTimeout(ctx, time.Minute)
				defer cancel()
				if err := a.ask(ctx, member, accessProtocol, accessRequest{RulesChanged: true}, new(accessAnswer)); err != nil {
					a.log.Debug("refused host was not told of new rules", "node", member.Short(), "err", err)
				}
			})
		}
		telling.Wait()
	}
}

// meteredProblems names the members that do not spare this node's metered line.
func (a *Agent) meteredProblems() []problem.Problem {
	if !a.options.Config.Mesh.Metered {
		return nil
	}
	var old []string
	for _, m := range a.mesh.Members() {
		if m.TooOld && m.State == mesh.Alive {
			old = append(old, m.Name)
		}
	}
	if len(old) == 0 {
		return nil
	}
	slices.Sort(old)
	const most = 5
	if len(old) > most {
		old = append(old[:most], fmt.Sprintf("%d more", len(old)-most))
	}
	return []problem.Problem{problem.Newf(problem.VersionMetered, "mesh.metered", "an older version runs on %s, and sends as much as on any line; update SerialSpan there", strings.Join(old, ", "))}
}
