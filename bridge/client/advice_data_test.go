package client_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/bridge/session"
)

func TestRelayOf(t *testing.T) {
	for path, want := range map[string]string{"via hub": "hub", "direct": "", "websocket": "", "": ""} {
		if got := client.RelayOf(path); got != want {
			t.Errorf("RelayOf(%q) = %q, want %q", path, got, want)
		}
	}
}

func TestBusyAdviceNamesTheDevice(t *testing.T) {
	err := fmt.Errorf("open: %w", &session.CloseError{Code: session.CodeBusy, Device: "zone=back yard"})
	if next := client.AsError(err).Next; !strings.HasSuffix(next, "serialspan monitor 'zone=back yard'") {
		t.Errorf("advice = %q, want a monitor command with the quoted device name", next)
	}
}
