package device_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/serialspan/serialspan/bridge/capture"
	"github.com/serialspan/serialspan/bridge/internal/bridgetest"
	"github.com/serialspan/serialspan/bridge/profile"
	"github.com/serialspan/serialspan/bridge/publish"
	"github.com/serialspan/serialspan/bridge/session"
	"github.com/serialspan/serialspan/mesh/identity"
)

// shown is what a monitor has received.
type shown struct {
	input, output string
	notes         int // how many say that input is hidden
}

func decodeMonitor(t *testing.T, p *bridgetest.Peer) (s shown) {
	for records := []byte(p.Got()); len(records) > 0; {
		e, n, err := capture.Decode(records)
		if n == 0 || err != nil {
			t.Fatalf("decode % x: got %d bytes and %v, want a record", records, n, err)
		}
		records = records[n:]

		switch {
		case e.Kind == capture.ToDevice:
			s.input += string(e.Data)
		case e.Kind == capture.FromDevice:
			s.output += string(e.Data)
		case e.Kind == capture.Note && e.Text == "what programs send to the device is hidden, because it may include passwords":
			s.notes++
		}
	}
	return s
}

func TestWhoSeesAPassword(t *testing.T) {
	self, writer, reader := identity.NodeID{7}, identity.NodeID{1}, identity.NodeID{2}
	const password, prompt = "hunter2", "switch# "
	for name, c := range map[string]struct {
		kind         string
		history      int
		host         identity.NodeID
		unprivileged bool
		replays      bool
		isShown      bool
	}{
		"a host that may write":             {host: writer, isShown: true},
		"a host that may only read":         {host: reader},
		"a user of a host that may read":    {host: self, unprivileged: true},
		"root on the device's host":         {host: self, isShown: true},
		"history, a host that may write":    {history: 8192, host: writer},
		"history, a user":                   {history: 8192, host: self, unprivileged: true},
		"history, root":                     {history: 8192, host: self, isShown: true},
		"replay, a host that may write":     {history: 8192, host: writer, replays: true},
		"replay, root":                      {history: 8192, host: self, replays: true},
		"radio, a host that may only read":  {kind: "thread", history: 8192, host: reader, isShown: true},
		"radio, replay":                     {kind: "rfxtrx", history: 8192, host: reader, replays: true, isShown: true},
		"Modbus, a host that may only read": {kind: "modbus", history: 8192, host: reader, isShown: true},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				rule := profile.Rule{
					Match: profile.Match{VID: bridgetest.Pinned.Hardware.VID}, Name: "lab", Kind: c.kind, History: c.history,
					Allow: []identity.NodeID{writer}, AllowRead: []identity.NodeID{reader, self},
				}
				f := bridgetest.NewFixture(t, publish.Config{Self: self, Policy: profile.Policy{Rules: []profile.Rule{rule}}}, bridgetest.Pinned)
				defer f.Close()
				time.Sleep(time.Minute)

				var monitor *bridgetest.Peer
				watch := func(sinceMillis uint64) {
					open := session.Open{Device: "lab", Kind: capture.SessionKind, ReadOnly: true, Unprivileged: c.unprivileged, SinceMillis: sinceMillis}
					var err error
					if monitor, err = f.TryOwner(c.host, open); err != nil {
						t.Fatal(err)
					}
				}
				if !c.replays {
					watch(0)
				}

				admin := f.DialOwner(session.Open{Device: "lab"})
				for _, key := range []byte(password) {
					admin.Write([]byte{key})
					time.Sleep(200 * time.Millisecond)
				}
				_, _ = f.Port(bridgetest.Pinned.Path).FromDevice.Write([]byte(prompt))
				time.Sleep(time.Second)
				if c.replays {
					watch(60_000)
					time.Sleep(time.Second)
				}

				want := shown{output: prompt, notes: 1}
				if c.isShown {
					want = shown{input: password, output: prompt}
				}
				if got := decodeMonitor(t, monitor); got != want {
					t.Errorf("the monitor got %+v, want %+v", got, want)
				}
			})
		})
	}
}
