package consumer

import (
	"context"
	"time"

	"github.com/serialspan/serialspan/cmd/serialspan/internal/chans"
)

const (
	// connectPause is the pause between a change and the next look at the owners. By then the members have mostly
	// exchanged their news, and the connection that they made for it serves.
	connectPause = 2 * time.Second
	// connectInterval is the longest time between two looks. A connection can end without any change.
	connectInterval = 30 * time.Second
)

// connect connects to the owner of a device. It ignores errors, because the open of a program dials again and reports them.
func (c *Consumer) connect(ctx context.Context, device string) {
	if found, err := c.Resolver.Resolve(device); err == nil {
		_ = c.mesh.Connect(ctx, found.Owner)
	}
}

// keepConnections connects to the owners of the devices that this host has attached or offers, until ctx is done. So a
// program's open needs no handshake. It dials one owner at a time, because this host's line may be thin.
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
