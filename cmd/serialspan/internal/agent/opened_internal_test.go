package agent

import (
	"fmt"
	"log/slog"
	"testing"

	"github.com/serialspan/serialspan/bridge/use"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/settings"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/statefile"
	"github.com/serialspan/serialspan/mesh/identity"
)

// TestOpenedIsBounded: a local user opens a device by thousands of queries.
func TestOpenedIsBounded(t *testing.T) {
	a := &Agent{log: slog.New(slog.DiscardHandler)}
	a.settings = new(settings.Settings)
	a.names.Store(&map[identity.NodeID]string{})
	a.opened = statefile.Open[map[string]openedStick](t.TempDir(), openedFile, "", a.log)
	for i := range 2 * maxOpened {
		a.remember(fmt.Sprint("kind=meter,kind=meter,n=", i), use.Target{Device: "meter"})
	}
	if have := len(a.opened.Get()); have != maxOpened {
		t.Errorf("%d are remembered", have)
	}
}
