package daemons

import (
	"context"
	"log/slog"
	"testing"

	"github.com/serialspan/serialspan/bridge/mdns"
	"github.com/serialspan/serialspan/tests/internal/lab"
)

// Announce announces a service on the host until the test ends.
func Announce(t *testing.T, host *lab.Host, service mdns.Service) {
	responder, ended := mdns.New(slog.New(slog.DiscardHandler)), make(chan error)
	responder.Set([]mdns.Service{service})
	ctx, cancel := context.WithCancel(context.Background())
	go func() { ended <- host.Do(func() error { responder.Run(ctx); return nil }) }()
	t.Cleanup(func() {
		if cancel(); <-ended != nil {
			t.Error("the responder did not enter the host's network")
		}
	})
}
