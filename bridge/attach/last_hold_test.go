package attach_test

import (
	"errors"
	"maps"
	"testing"
	"testing/synctest"
	"time"

	"github.com/serialspan/serialspan/bridge/attach"
	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/bridge/internal/bridgetest"
	"github.com/serialspan/serialspan/bridge/profile"
	"github.com/serialspan/serialspan/bridge/use"
	"github.com/serialspan/serialspan/tests/wait"
)

const lastHold = 70 * time.Minute

func rememberLastHold(c *attach.Config) {
	c.Observe = func(_, _ string, config use.Config) use.Config {
		config.LastHold = lastHold
		return config
	}
}

// onListenersWithLastHold runs test against each kind of listener, whose clients may wait because it had a session.
func onListenersWithLastHold(t *testing.T, test func(*testing.T, *virtualFixture)) {
	listeners := maps.Clone(eachListener)
	listeners["shared rfc2217"] = client.AttachmentSpec{Device: "lab", RFC2217: anyTCPPort.TCP, Busy: profile.BusyShare}
	for name, spec := range listeners {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f := bridgetest.NewFixture(t, labOwner(profile.Rule{Hold: lastHold}), bridgetest.Pinned)
				defer f.Close()
				b := attachVirtually(t, f, spec, rememberLastHold)
				_ = b.connectForLong().Close()
				time.Sleep(10 * time.Second)
				test(t, b)
			})
		})
	}
}

func TestExitedScriptDoesNotWaitForLastHold(t *testing.T) {
	for name, c := range map[string]struct {
		staysOpen, outage time.Duration
		want              string
	}{
		"a long outage":                       {outage: 100 * time.Second},
		"an outage just beyond the limit":     {outage: 16 * time.Second},
		"a close just before the outage ends": {staysOpen: 99 * time.Second, outage: 105 * time.Second},
		"a short outage":                      {outage: 11 * time.Second, want: "heat"},
		"a program that stays open":           {staysOpen: 110 * time.Second, outage: 100 * time.Second, want: "heat"},
		"no outage":                           {want: "heat"},
	} {
		t.Run(name, func(t *testing.T) {
			onListenersWithLastHold(t, func(t *testing.T, b *virtualFixture) {
				b.beginOutage()
				script := b.connect()
				b.write(script, "heat", 0)
				defer time.AfterFunc(c.staysOpen, func() { _ = script.Close() }).Stop()

				time.Sleep(c.outage)
				b.endOutage()
				b.wantDelivery(c.want, len("heat")-len(c.want))
			})
		})
	}
}

func TestExitedScriptSparesNextClient(t *testing.T) {
	onListenersWithLastHold(t, func(t *testing.T, b *virtualFixture) {
		b.beginOutage()
		b.script("heat", 8*time.Second)
		logger := b.connectForLong()
		defer logger.Close()
		b.write(logger, "start", 5*time.Minute)

		b.endOutage()
		b.wantDelivery("start", len("heat"))
		if isHungUp(logger) {
			t.Error("the next client was hung up")
		}
	})
}

// The time before a restart of the agent counts towards the wait of an exited script.
func TestExitedScriptExpiresWhileAgentIsDown(t *testing.T) {
	r := newRestartFixture(t)
	r.configure = rememberLastHold
	r.reach(false)
	r.restart()

	script := r.open()
	mustWrite(t, script, []byte("heat"))
	wait.Until(t, "the script waits", func() bool { return errors.Is(r.status().Err, bridgetest.ErrCut) })
	_ = script.Close()
	wait.Until(t, "the agent has seen the close", func() bool { return r.attacher.HasProgramClosed(r.status().ID) })

	r.end()
	r.hold = 500 * time.Millisecond
	time.Sleep(r.hold)
	r.reach(true)
	r.start()
	r.wantCommands(r.open(), "heat", "")
}

func TestExitedScriptSparesNextProgramOnPTY(t *testing.T) {
	for _, hangup := range []client.Hangup{client.HangupOutage, client.HangupNever} {
		t.Run(string(hangup), func(t *testing.T) {
			r := newRestartFixture(t)
			r.spec.Hangup = hangup
			r.hold = 500 * time.Millisecond
			r.configure = rememberLastHold
			r.reach(false)
			r.restart()

			script := r.open()
			mustWrite(t, script, []byte("heat"))
			wait.Until(t, "the script waits", func() bool { return errors.Is(r.status().Err, bridgetest.ErrCut) })
			_ = script.Close()
			wait.Until(t, "the agent has seen the close", func() bool { return r.attacher.HasProgramClosed(r.status().ID) })

			logger := r.open()
			mustWrite(t, logger, []byte("start"))
			wait.Until(t, "the script's bytes are counted", func() bool { return r.status().Lost > 0 })
			r.reach(true)
			r.wantCommands(logger, "heatstart", "start")
		})
	}
}
