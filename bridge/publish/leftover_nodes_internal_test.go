//go:build linux && !portable

package publish

import (
	"context"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/serialspan/serialspan/bridge/internal/chans"
)

// An unprivileged container keeps the device node of an unplugged stick, and gets no uevent when the stick
// returns. The Publisher must poll for it.
func TestStickReturnsWithoutUevent(t *testing.T) {
	h := newContainer(t)
	node := h.node("radio", 0)
	h.config.Ports.Watch = func(ctx context.Context, changed func()) error {
		changed()
		<-ctx.Done()
		return nil
	}
	class, aside := filepath.Join(h.Sysfs, "class/tty/ttyUSB0"), filepath.Join(h.Sysfs, "unplugged")

	synctest.Test(t, func(t *testing.T) {
		h.start()
		go func() { _ = h.p.Run(t.Context()) }()
		wantAway := func(after time.Duration, want int) {
			t.Helper()
			time.Sleep(after)
			synctest.Wait()
			if _, away := h.p.ports(); len(away) != want {
				t.Fatalf("after %v, %d sticks are unplugged, want %d", after, len(away), want)
			}
		}

		wantAway(time.Minute, 0)
		h.must(os.Rename(class, aside))
		chans.Signal(h.p.rescan)
		wantAway(3*time.Second, 1)
		h.must(os.Rename(aside, class))
		wantAway(pollUnwatched, 0)

		h.must(os.Rename(class, aside), os.Remove(node))
		wantAway(pollWatched, 1)
		if !h.p.checkDue().IsZero() {
			t.Error("a poll is scheduled for an unplugged stick without a device node, want none")
		}
	})
}
