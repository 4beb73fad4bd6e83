package consumer

import (
	"context"
	"time"

	"github.com/serialspan/serialspan/cmd/serialspan/internal/chans"
)

const (
	// connectPause is the delay between a change in the cluster and the next round of connecting. By
	// then the members have usually exchanged their updates, and the connection that they opened for
	// that can be reused.
	connectPause = 2 * time.Second
	// connectInterval is the longest wait for a change between two rounds. It is needed because a
	// connection can end without any change.
	connectInterval = 30 * time.Second
)

// connect connects to the owner of a device. It ignores errors, because the agent connects again when a
// program opens the device, and reports them then.
func (c *Consumer) connect(ctx context.Context, device string) {
	if found, err := c.Resolver.Resolve(device); err == nil {
		_ = c.mesh.Connect(ctx, found.Owner)
	}
}

// keepConnections stays connected to the owners of the devices that this host has attached or offers,
// until ctx is done. A program's open then needs no handshake. It connects to one owner at a time,
// because this host's link may be slow.
func (c *Consumer) keepConnections(ctx context.Context) {
	changes, stop := c.cluster.Changes.Watch()
	defer stop()
	for chans.Sleep(ctx, connectPause) {
		for _, x := range c.AttachmentSet.Places() {
			c.connect(ctx, x.Device)
		}
		for _, s := range c.Offers.Statuses() {
			c.connect(ctx, s.Offer.Device)
		}
		select {
		case <-ctx.Done():
		case <-changes:
		case <-time.After(connectInterval):
		}
	}
}
