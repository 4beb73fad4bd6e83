//go:build unix

package port

import (
	"context"
	"fmt"
	"time"
)

// Drain waits until Queued is 0, and then until the chip has sent its own buffer, as tcdrain(3) does.
// Some drivers, such as ch341 and cdc_acm, cannot query the chip's buffer.
func (p *Port) Drain(ctx context.Context) error {
	ticker := time.NewTicker(5 * time.Millisecond)
	defer ticker.Stop()
	for {
		queued, err := p.Queued()
		if err != nil {
			return err
		}
		if queued == 0 {
			return p.drainChip(ctx)
		}
		select {
		case <-ctx.Done():
			return fmt.Errorf("drain port %q: %w", p.path, context.Cause(ctx))
		case <-p.closing:
			return ErrClosed
		case <-ticker.C:
		}
	}
}
