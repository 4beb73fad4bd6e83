package resolver

import (
	"fmt"
	"log/slog"
	"testing"

	"github.com/serialspan/serialspan/bridge/use"
	"github.com/serialspan/serialspan/mesh/identity"
)

// TestOpenedIsBounded: a local user opens a device by thousands of queries.
func TestOpenedIsBounded(t *testing.T) {
	r := Open(Config{
		Dir: t.TempDir(), Logger: slog.New(slog.DiscardHandler),
		NodeID: func(string) (string, bool) { return "", false }, NameOf: identity.NodeID.Short,
	})
	for i := range 2 * maxOpened {
		r.Remember(fmt.Sprint("kind=meter,kind=meter,n=", i), use.Target{Device: "meter"})
	}
	if have := len(r.opened.Get()); have != maxOpened {
		t.Errorf("%d are remembered", have)
	}
}
