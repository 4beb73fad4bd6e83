package view_test

import (
	"strings"
	"testing"
	"time"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/cli/view"
)

func TestAgeLimitNotes(t *testing.T) {
	const tty, gateway, second = "/dev/ttyNONE0", "tcp://esp:23", client.MaxStale(time.Second)
	for _, test := range []struct {
		request          client.PublishRequest
		path, user, want string
	}{
		{client.PublishRequest{MaxStale: client.MaxStaleOff}, tty, "desk", "restart its program"},
		{client.PublishRequest{Clear: "max_stale"}, tty, "desk", "restart its program"},
		{client.PublishRequest{Clear: "max_stale_to_device"}, tty, "desk", "restart the program"},
		{client.PublishRequest{Clear: "max_stale"}, tty, "", ""},
		{client.PublishRequest{Clear: "hold"}, tty, "desk", ""},
		{client.PublishRequest{MaxStaleToDevice: second}, gateway, "", "loses the reports that the gateway has queued"},
		{client.PublishRequest{MaxStaleToDevice: second}, tty, "", ""},
		{client.PublishRequest{MaxStaleToDevice: second}, "unix:/run/vm.sock", "", ""},
		{client.PublishRequest{MaxStale: second}, gateway, "", ""},
	} {
		port := client.SerialPort{Device: "door", User: test.user}
		port.Path = test.path
		got := strings.Join(view.AgeLimitNotes(test.request, port), "\n")
		if !strings.Contains(got, test.want) || (test.want == "" && got != "") {
			t.Errorf("%+v: got the notes %q", test, got)
		}
	}
}
