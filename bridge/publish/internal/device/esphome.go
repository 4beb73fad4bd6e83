package device

import (
	"errors"

	"github.com/serialspan/serialspan/bridge/capture"
	"github.com/serialspan/serialspan/bridge/internal/incident"
	"github.com/serialspan/serialspan/bridge/publish/internal/gateway"
	"github.com/serialspan/serialspan/bridge/session"
)

// completeForESPHome adds what an ESPHome device needs to the spec of a dial. The key is read for each dial, so a new one
// applies without a restart.
//
// A radio's program that has waited for the connection gets the frames that the stick has sent meanwhile, or it would
// wait for its own timeouts. It cannot mistake them for later ones, as a program that polls could.
func (c *core) completeForESPHome(to *gateway.Spec, spec *Spec) error {
	to.Name, to.KeyFile, to.Adapter = c.name, spec.Rule.KeyFile, spec.Adapter
	to.KeepsOldInput = spec.isRadio() && spec.Rule.MaxStale <= 0 && len(c.leases.all()) > 0
	return to.LoadKey(c.config.Keys)
}

// noteAdapter handles the error of a dial. If the dial has found another adapter, the port stays closed until the spec
// has that adapter's profile.
func (c *core) noteAdapter(path string, err error) error {
	other, ok := errors.AsType[*gateway.AdapterError](err)
	if !ok {
		return err
	}
	c.config.AdapterFound(path, other.Found)
	return errUnwanted
}

// notifyGap reports that input is missing before the bytes that the leases get next, unless gap is zero.
func (c *core) notifyGap(leases []*lease, gap gateway.Gap) {
	if gap == (gateway.Gap{}) {
		return
	}

	lost := gap.Lost
	if gap.IsUnknown {
		lost = 0
	}

	c.history.Add(capture.Event{Kind: capture.Gap, Direction: capture.FromDevice, Lost: gap.Lost, Unknown: gap.IsUnknown})
	for _, l := range leases {
		l.countLost(incident.FromDevice, lost)
		l.notifyLoss(session.Control{Kind: session.KindGap, Lost: gap.Lost, Unknown: gap.IsUnknown})
	}
}
