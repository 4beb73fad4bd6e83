package attachments

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/bridge/session"
	"github.com/serialspan/serialspan/mesh/problem"
	"github.com/serialspan/serialspan/registry"
)

func TestReopenTimer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		first := []problem.Problem{{Object: "attachment a", Since: time.Now().Add(-time.Hour)}}
		second := []problem.Problem{{Object: "attachment a", Since: time.Now()}}

		var timer reopenTimer
		for _, step := range []struct {
			what  string
			after time.Duration
			found []problem.Problem
			want  int
		}{
			{"the device returns an hour after the hang-up", 0, first, 0},
			{"the program still has time", 19 * time.Second, first, 0},
			{"the time is up", time.Second, first, 1},
			{"a day later", 24 * time.Hour, first, 1},
			{"the device leaves", time.Second, nil, 0},
			{"the device returns again", time.Minute, first, 0},
			{"the program was hung up again", 20 * time.Second, second, 0},
			{"its time is up too", 20 * time.Second, second, 1},
		} {
			time.Sleep(step.after)
			if got := timer.overdue(step.found); len(got) != step.want {
				t.Errorf("%s: got %d problems, want %d", step.what, len(got), step.want)
			}
		}
	})
}

// A program that was displaced on purpose must not be told to take its device back.
func TestUsableDevices(t *testing.T) {
	for _, test := range []struct {
		name   string
		device registry.Device
		spec   client.AttachmentSpec
		want   bool
	}{
		{name: "free", device: registry.Device{State: registry.StateAvailable}, want: true},
		{name: "unplugged", device: registry.Device{State: registry.StateAway}},
		{name: "taken by another program", device: registry.Device{State: registry.StateInUse}},
		{name: "only read", device: registry.Device{State: registry.StateInUse}, spec: client.AttachmentSpec{ReadOnly: true}, want: true},
		{name: "shared", device: registry.Device{State: registry.StateInUse, Detail: registry.DetailShared}, want: true},
		{name: "a Modbus bus", device: registry.Device{State: registry.StateInUse, Capabilities: []string{session.CapabilityModbus}}, want: true},
	} {
		if got := isUsable(test.device, test.spec); got != test.want {
			t.Errorf("%s: isUsable = %v, want %v", test.name, got, test.want)
		}
	}
}
