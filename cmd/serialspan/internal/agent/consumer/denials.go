package consumer

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/bridge/session"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/agent/consumer/waits"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/agent/owner"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/chans"
)

// denialCheckInterval is how often to check whether a denied attachment has been given access.
const denialCheckInterval = time.Minute

func attachmentKey(where, device string) waits.Key {
	return waits.Key{Consumer: waits.Attachment(where), Device: device}
}

// Denials returns the denials that should be reported. It omits an attachment whose device is missing,
// or is not the Modbus bus that it needs, since AttachmentSet.Problems reports those.
func (c *Consumer) Denials() map[waits.Key]waits.Denial {
	all, shown := c.Waits.Denials(), map[waits.Key]waits.Denial{}
	for _, x := range c.AttachmentSet.List() {
		key := attachmentKey(x.Where, x.Device)
		if denial, ok := all[key]; ok {
			found, err := c.Resolver.Resolve(x.Device)
			lacksBus := x.Kind == client.KindModbus && !slices.Contains(found.Device.Capabilities, session.CapabilityModbus)
			if err == nil && !lacksBus {
				shown[key] = denial
			}
		}
	}
	return shown
}

// recheckDenials periodically clears the denials of attachments that have been removed or given access,
// until ctx is done.
func (c *Consumer) recheckDenials(ctx context.Context) {
	for chans.Sleep(ctx, denialCheckInterval) {
		all := c.AttachmentSet.List()
		var checks sync.WaitGroup
		for key, denial := range c.Waits.Denials() {
			i := slices.IndexFunc(all, func(x client.Attachment) bool { return attachmentKey(x.Where, x.Device) == key })
			checks.Go(func() {
				if i < 0 || c.hasAccess(ctx, all[i]) {
					c.Waits.EndDenial(key, denial)
					c.cluster.Changes.Notify()
				}
			})
		}
		checks.Wait()
	}
}

// hasAccess asks the owner of an attachment's device whether this host may open it. It returns false
// without asking if the allowance of a metered link is used up.
func (c *Consumer) hasAccess(ctx context.Context, x client.Attachment) bool {
	found, err := c.Resolver.Resolve(x.Device)
	if err != nil || !c.monitor.MayCheck(found.Owner) {
		return false
	}
	return c.askAccess(ctx, found.Owner, owner.AccessRequest{Device: found.Device.Name, ReadOnly: x.ReadOnly})
}
