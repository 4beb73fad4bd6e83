package owner

import (
	"context"
	"errors"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/serialspan/serialspan/bridge/publish"
	"github.com/serialspan/serialspan/bridge/session"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/agent/state"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/chans"
	"github.com/serialspan/serialspan/mesh/identity"
)

// AccessProtocol asks a host whether the sender may open one of its devices. The request is an
// AccessRequest, and the response is an AccessResponse (see cluster.Cluster.Ask).
const AccessProtocol = "access/1"

// AccessRequest is the request of AccessProtocol.
type AccessRequest struct {
	Device string `json:"device"` // the name under which the owner publishes the device
	// ReadOnly asks only for read access.
	ReadOnly bool `json:"read_only,omitempty"`
	// RulesChanged turns the request into a notification: the sender refused the receiver earlier, and
	// its rules have changed since.
	RulesChanged bool `json:"rules_changed,omitempty"`
}

// AccessResponse is the response of AccessProtocol.
type AccessResponse struct {
	Allowed bool `json:"allowed"`
}

func (o *Owner) serveAccess(_ context.Context, request AccessRequest, from identity.NodeID) any {
	if request.RulesChanged {
		o.onPeerRulesChanged(from)
	}
	if request.ReadOnly {
		return AccessResponse{Allowed: o.Publisher.Shows(request.Device, from)}
	}
	return AccessResponse{Allowed: o.Publisher.Allows(request.Device, from)}
}

// recordRefusal remembers a metered member whose session this host has refused. That member caches the
// refusal, so this host must notify it when the rules change.
func (o *Owner) recordRefusal(member identity.NodeID, err error) {
	if closed, ok := errors.AsType[*session.CloseError](err); ok && o.cluster.IsMetered(member) {
		o.refused.Add(member, closed.Code)
	}
}

// rulesSettle is how long the publisher has to apply new rules before refused members are notified.
const rulesSettle = time.Second

// notifyRefused runs until ctx is done. After each change of the rules, it notifies the metered members
// that this host has refused.
func (o *Owner) notifyRefused(ctx context.Context) {
	for chans.Wait(ctx, o.newRules) {
		if !chans.Sleep(ctx, rulesSettle) {
			return
		}
		var notifying sync.WaitGroup
		for _, member := range o.refused.Take() {
			notifying.Go(func() {
				ctx, cancel := context.WithTimeout(ctx, time.Minute)
				defer cancel()
				if err := o.cluster.Ask(ctx, member, AccessProtocol, AccessRequest{RulesChanged: true}, new(AccessResponse)); err != nil {
					o.log.Debug("refused host was not told of new rules", "node", member.Short(), "err", err)
				}
			})
		}
		notifying.Wait()
	}
}

// restrictionsFile stores the rules with allow, and the sticks that they have matched.
const (
	restrictionsFile = "restrictions.json"
	restrictionsLoss = "the agent cannot tell which sticks were matched by rules with allow"
)

// savedRestrictions is the content of restrictionsFile. Later versions only add keys.
type savedRestrictions struct {
	Version int                   `json:"version"`
	Rules   []publish.Restriction `json:"rules"`
}

// hasRestrictingRule reports whether any rule of the previous run listed hosts in allow, or had
// restricted a stick.
func (s savedRestrictions) hasRestrictingRule() bool {
	return slices.ContainsFunc(s.Rules, func(r publish.Restriction) bool { return !r.Removed && len(r.Allow)+len(r.Sticks) > 0 })
}

// HadRestrictingRule is hasRestrictingRule for the state directory of another process. A damaged file counts as true.
func HadRestrictingRule(dir string) bool {
	saved, isDamaged := state.Peek[savedRestrictions](filepath.Join(dir, restrictionsFile))
	return isDamaged || saved.hasRestrictingRule()
}

// saveRestrictions writes the file immediately. If a power cut lost the change, a restricted device
// could become open to all members. The status reports a failed write.
func (o *Owner) saveRestrictions(all []publish.Restriction) {
	o.usbBuses.Flush() // first, because the sticks' port paths use these numbers
	_ = o.restrictions.Put(savedRestrictions{Version: 1, Rules: all})
}

// ttyRulesFile stores the rules that match a tty number, and the sticks that this host knows.
const (
	ttyRulesFile = "tty-rules.json"
	ttyRulesLoss = "the agent cannot tell which stick a rule with a tty number refers to"
)

// saveTTYRules writes the file immediately, for the same reason as saveRestrictions.
func (o *Owner) saveTTYRules(all publish.TTYRules) {
	o.usbBuses.Flush()
	_ = o.ttyRules.Put(all)
}
