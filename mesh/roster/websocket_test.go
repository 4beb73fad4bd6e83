package roster_test

import (
	"errors"
	"slices"
	"strings"
	"testing"

	"github.com/serialspan/serialspan/mesh/roster"
)

// Members reject a record of more than MaxWire bytes, so Sign drops the last endpoints to make room for a
// WebSocket URL.
func TestURLFits(t *testing.T) {
	r := full()
	r.WebSocket = strings.Repeat("u", roster.MaxURL)
	parsed, err := roster.Parse(cluster, sign(t, node(1), r).Wire())
	if got := parsed.Record(); err != nil || got.WebSocket != r.WebSocket || !slices.Equal(got.Endpoints, r.Endpoints[:roster.MaxEndpoints-2]) {
		t.Errorf("got %+v, %v; want the URL and all endpoints but two", got, err)
	}
	for _, url := range []string{r.WebSocket + "u", "wss://hub/\x1b[2J"} {
		r.WebSocket = url
		if _, err := roster.Sign(node(1), cluster, r); !errors.Is(err, roster.ErrRecord) {
			t.Errorf("URL %q: %v, want ErrRecord", url, err)
		}
	}
}
