package agent_test

import (
	"errors"
	"math/rand/v2"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/configs"
	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/mesh/problem"
)

// denyOnce restarts desk with an attachment, and has shed refuse one open through it. The socket path is
// deliberately invalid, because a real socket would block virtual time. TestAllow covers a real socket.
func (f *faultFixture) denyOnce(spec client.AttachmentSpec) {
	f.t.Helper()
	spec.Device, spec.Unix.Link = "lock", "/dev/null/lock"
	f.desk.stop()
	f.desk.change = func(c *configs.Config) { c.Attachments = []client.AttachmentSpec{spec} }
	f.start(f.desk)
	f.reloadRule(func(r *configs.Rule) { r.Allow = []string{identity.NodeID{1}.String()} })
	f.until("the lock", f.desk.resolves("lock"))
	if err := f.openAttachment(); !errors.Is(err, client.Refused) {
		f.t.Fatalf("open returned %v, want Refused", err)
	}
}

func (f *faultFixture) reloadRule(rule func(*configs.Rule)) {
	f.rule = rule
	f.shed.ReloadNow()
	time.Sleep(2 * time.Second)
}

func (f *faultFixture) openAttachment() error {
	port, err := f.desk.AttachmentClient(f.desk.Attachments()[0]).OpenPort(f.t.Context(), "lock", client.PortOptions{})
	if err != nil {
		return err
	}
	return port.Close()
}

func (f *faultFixture) isDenialReported() bool {
	return slices.ContainsFunc(f.desk.Status().ProblemDetails, func(p client.Problem) bool { return p.Code == problem.DeviceRefused })
}

func TestDenialLastsUntilAccessIsGranted(t *testing.T) {
	allowRead := func(f *faultFixture) {
		f.reloadRule(func(r *configs.Rule) {
			r.Allow, r.AllowRead = []string{identity.NodeID{1}.String()}, []string{f.desk.Status().ID.String()}
		})
		time.Sleep(time.Minute)
	}

	for name, c := range map[string]struct {
		readOnly, stays bool
		change          func(*faultFixture)
	}{
		"allowed":         {change: func(f *faultFixture) { f.reloadRule(nil); time.Sleep(time.Minute) }},
		"reader may read": {change: allowRead, readOnly: true},
		"writer may read": {change: allowRead, stays: true},
		"detached": {change: func(f *faultFixture) {
			f.desk.change = func(c *configs.Config) { c.Attachments = nil }
			f.desk.ReloadNow()
		}},
		"opened": {change: func(f *faultFixture) {
			f.reloadRule(nil)
			time.Sleep(20 * time.Second)
			if !f.isDenialReported() {
				f.t.Error("the owner was asked twice within a minute")
			}
			if err := f.openAttachment(); err != nil {
				f.t.Error(err)
			}
		}},
	} {
		synctest.Test(t, func(t *testing.T) {
			f := newFaultFixture(t, rand.New(rand.NewPCG(1, 0)), false)
			f.denyOnce(client.AttachmentSpec{ReadOnly: c.readOnly})
			time.Sleep(70 * time.Second) // long enough for the wait to expire and the first check to run
			if !f.isDenialReported() {
				t.Fatalf("%s: before the change, desk reports %q; want the denial", name, problems(f.desk))
			}

			c.change(f)
			if f.isDenialReported() != c.stays {
				t.Errorf("%s: after the change, desk reports %q; want denial reported = %v", name, problems(f.desk), c.stays)
			}
		})
	}
}

func TestDenialKeepsTheMeteredAllowance(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newMeteredFixture(t, nil)
		f.denyOnce(client.AttachmentSpec{})
		f.desk.UseUpChecks(f.shed.Status().ID)
		f.reloadRule(nil)
		time.Sleep(70 * time.Second)
		if !f.isDenialReported() {
			t.Error("the owner was asked although the allowance was used up")
		}
	})
}
