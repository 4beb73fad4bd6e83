package view

import (
	"strings"
	"testing"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/cli/output"
)

// A count that the agent does not know must not look like zero.
func TestSessionsMarksUnknownCounts(t *testing.T) {
	for s, want := range map[client.Session]string{
		{Role: "consumer", User: "user 1"}: "- -",
		{Role: "consumer"}:                 "0 0",
		{Role: "owner", User: "user 1"}:    "0 0",
	} {
		var p output.Page
		Sessions(&p, client.SessionsAnswer{Sessions: []client.Session{s}})
		if got := strings.Join(strings.Fields(p.Out.String()), " "); !strings.HasSuffix(got, want) {
			t.Errorf("%+v: got %q, want it to end with %q", s, got, want)
		}
	}
}
