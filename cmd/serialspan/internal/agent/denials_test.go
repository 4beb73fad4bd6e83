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
func (w *faultFixture) denyOnce(spec client.AttachmentSpec) {
	w.t.Helper()
	spec.Device, spec.Unix.Link = "lock", "/dev/null/lock"
	w.desk.stop()
	w.desk.change = func(c *configs.Config) { c.Attachments = []client.AttachmentSpec{spec} }
	w.start(w.desk)
	w.reloadRule(func(r *configs.Rule) { r.Allow = []string{identity.NodeID{1}.String()} })
	w.until("the lock", w.desk.resolves("lock"))
	if err := w.openAttachment(); !errors.Is(err, client.Refused) {
		w.t.Fatalf("open returned %v, want Refused", err)
	}
}

func (w *faultFixture) reloadRule(rule func(*configs.Rule)) {
	w.rule = rule
	w.shed.ReloadNow()
	time.Sleep(2 * time.Second)
}

func (w *faultFixture) openAttachment() error {
	port, err := w.desk.AttachmentClient(w.desk.Attachments()[0]).OpenPort(w.t.Context(), "lock", client.PortOptions{})
	if err != nil {
		return err
	}
	return port.Close()
}

func (w *faultFixture) isDenialReported() bool {
	return slices.ContainsFunc(w.desk.Status().ProblemDetails, func(p client.Problem) bool { return p.Code == problem.DeviceRefused })
}

func TestDenialLastsUntilAccessIsGranted(t *testing.T) {
	allowRead := func(w *faultFixture) {
		w.reloadRule(func(r *configs.Rule) {
			r.Allow, r.AllowRead = []string{identity.NodeID{1}.String()}, []string{w.desk.Status().ID.String()}
		})
		time.Sleep(time.Minute)
	}

	for name, c := range map[string]struct {
		readOnly, stays bool
		change          func(*faultFixture)
	}{
		"allowed":         {change: func(w *faultFixture) { w.reloadRule(nil); time.Sleep(time.Minute) }},
		"reader may read": {change: allowRead, readOnly: true},
		"writer may read": {change: allowRead, stays: true},
		"detached": {change: func(w *faultFixture) {
			w.desk.change = func(c *configs.Config) { c.Attachments = nil }
			w.desk.ReloadNow()
		}},
		"opened": {change: func(w *faultFixture) {
			w.reloadRule(nil)
			time.Sleep(20 * time.Second)
			if !w.isDenialReported() {
				w.t.Error("the owner was asked twice within a minute")
			}
			if err := w.openAttachment(); err != nil {
				w.t.Error(err)
			}
		}},
	} {
		synctest.Test(t, func(t *testing.T) {
			w := newFaultFixture(t, rand.New(rand.NewPCG(1, 0)), false)
			w.denyOnce(client.AttachmentSpec{ReadOnly: c.readOnly})
			time.Sleep(70 * time.Second) // long enough for the wait to expire and the first check to run
			if !w.isDenialReported() {
				t.Fatalf("%s: before the change, desk reports %q; want the denial", name, problems(w.desk))
			}

			c.change(w)
			if w.isDenialReported() != c.stays {
				t.Errorf("%s: after the change, desk reports %q; want denial reported = %v", name, problems(w.desk), c.stays)
			}
		})
	}
}

func TestDenialKeepsTheMeteredAllowance(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newMeteredFixture(t, nil)
		w.denyOnce(client.AttachmentSpec{})
		w.desk.UseUpChecks(w.shed.Status().ID)
		w.reloadRule(nil)
		time.Sleep(70 * time.Second)
		if !w.isDenialReported() {
			t.Error("the owner was asked although the allowance was used up")
		}
	})
}
