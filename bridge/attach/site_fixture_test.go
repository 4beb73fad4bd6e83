package attach_test

import (
	"context"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"github.com/serialspan/serialspan/bridge/attach"
	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/bridge/internal/bridgetest"
	"github.com/serialspan/serialspan/bridge/profile"
	"github.com/serialspan/serialspan/bridge/publish"
	"github.com/serialspan/serialspan/bridge/session"
	"github.com/serialspan/serialspan/bridge/use"
	"github.com/serialspan/serialspan/mesh/identity"
)

var (
	defaultRule  = profile.Rule{Busy: profile.BusyRefuse}
	longHoldRule = profile.Rule{Busy: profile.BusyRefuse, Hold: 10 * time.Minute}
	printerRule  = profile.Rule{Busy: profile.BusyRefuse, Hold: 10 * time.Minute, Kind: "printer"}
)

// site is a device that is local or behind a gateway, with an attachment that has had a session.
type site struct {
	*virtualFixture
	owner     publish.Config
	gateway   *bridgetest.Gateway // nil for a local device
	roundTrip time.Duration       // as a lookup reports it
}

func onSite(t *testing.T, rule profile.Rule, hasGateway bool, spec client.AttachmentSpec, test func(*testing.T, *site)) {
	synctest.Test(t, func(t *testing.T) {
		s, hardware := &site{owner: labOwner(rule)}, []profile.Candidate{bridgetest.Pinned}
		if hasGateway {
			s.gateway, hardware = new(bridgetest.Gateway), nil
			s.owner.Ports.Dial = s.gateway.Dial
			s.owner.Policy.Rules[0].Match = profile.Match{Path: "tcp://esp:23"}
		}

		f := bridgetest.NewFixture(t, s.owner, hardware...)
		defer f.Close()
		f.Kind = rule.Kind
		f.Serve = func(conn net.Conn) { _ = f.Publisher.Serve(f.Ctx, conn, identity.NodeID{1}) } // streams outlast a stopping owner
		s.virtualFixture = attachVirtually(t, f, spec, func(c *attach.Config) {
			c.Observe = func(_, _ string, config use.Config) use.Config {
				config.LastHold, config.LastKind = rule.Hold, rule.Kind
				resolve := config.Resolve
				config.Resolve = func(ctx context.Context, query string) (use.Target, error) {
					target, err := resolve(ctx, query)
					f.Set(func() { target.RoundTrip = s.roundTrip })
					target.Stick.Path = s.owner.Policy.Rules[0].Match.Path
					return target, err
				}
				return config
			}
		})

		time.Sleep(time.Minute)
		_ = s.connectForLong().Close()
		time.Sleep(time.Second)
		test(t, s)
	})
}

func (s *site) received() string {
	if s.gateway != nil {
		return s.gateway.Received()
	}
	return s.atDevice()
}

// Each of these faults calls meanwhile while it lasts.

func networkIsDown(s *site, meanwhile func()) {
	s.beginOutage()
	meanwhile()
	s.endOutage()
}

func hostIsShutDown(s *site, meanwhile func()) {
	s.bridge.RestartOwnerWith(func() publish.Config {
		meanwhile()
		return s.owner
	})
	s.bridge.Changed()
}

func hostLosesPower(s *site, meanwhile func()) {
	networkIsDown(s, func() {
		meanwhile()
		s.bridge.RestartOwner(s.owner)
	})
}

func deviceIsOff(s *site, meanwhile func()) {
	s.bridge.Unplug()
	meanwhile()
	s.bridge.Plug(bridgetest.Pinned)
}

func deviceIsBusy(s *site, meanwhile func()) {
	other := s.bridge.OpenRaw(s.bridge.Consumer(2, 0), "lab", session.TakeForce)
	meanwhile()
	_ = other.Close()
}

func gatewayIsUnreachable(s *site, meanwhile func()) {
	s.gateway.Fail()
	meanwhile()
	s.gateway.Recover()
}

func gatewayLosesPower(s *site, meanwhile func()) {
	s.gateway.Fail()
	meanwhile()
	s.gateway.Reboot()
}
