package attach_test

import (
	"context"
	"encoding/json"
	"errors"
	"net"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/serialspan/serialspan/bridge/attach"
	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/bridge/internal/bridgetest"
	"github.com/serialspan/serialspan/bridge/profile"
	"github.com/serialspan/serialspan/bridge/session"
	"github.com/serialspan/serialspan/bridge/use"
	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/registry"
	"github.com/serialspan/serialspan/tests/wait"
)

// memoryAfterSession returns what an agent has stored after a client has used a device of this kind.
func memoryAfterSession(t *testing.T, kind string) (m attach.Memory) {
	stored := []byte("{}")
	synctest.Test(t, func(t *testing.T) {
		f := bridgetest.NewFixture(t, labOwner(profile.Rule{}), bridgetest.Pinned)
		defer f.Close()
		f.Kind = kind
		b := attachVirtually(t, f, anyTCPPort, func(c *attach.Config) {
			c.OnMemory = func(m attach.Memory) { stored, _ = json.Marshal(m) }
		})
		_ = b.connectForLong().Close()
	})

	if err := json.Unmarshal(stored, &m); err != nil {
		t.Fatal(err)
	}
	return m
}

// After a power cut, a client connects before the device's host has announced the device.
func TestClientWaitsForAbsentZWaveStick(t *testing.T) {
	assisted := anyTCPPort
	assisted.Assist = client.AssistZWave
	for name, c := range map[string]struct {
		kind     string
		spec     client.AttachmentSpec
		absence  time.Duration
		isHungUp bool
	}{
		"TCP":                      {"zwave", anyTCPPort, time.Hour, false},
		"hangup replug":            {"zwave", tcpPortWith(client.HangupReplug), time.Hour, false},
		"shared":                   {"zwave", eachListener["shared"], time.Hour, false},
		"RFC 2217":                 {"zwave", eachListener["rfc2217"], time.Hour, false},
		"assist":                   {"zwave", assisted, 10 * time.Second, false},
		"assist, beyond hold":      {"zwave", assisted, 20 * time.Second, true},
		"a Zigbee stick":           {"zigbee", anyTCPPort, time.Second, true},
		"a generic adapter":        {"serial", anyTCPPort, time.Second, true},
		"a device of unknown kind": {"", anyTCPPort, time.Second, true},
	} {
		t.Run(name, func(t *testing.T) {
			memory := memoryAfterSession(t, c.kind)
			synctest.Test(t, func(t *testing.T) {
				f := bridgetest.NewFixture(t, labOwner(profile.Rule{}), bridgetest.Pinned)
				defer f.Close()
				f.Kind = c.kind
				returnsAt := time.Now().Add(time.Second + c.absence)
				b := attachVirtually(t, f, c.spec, func(config *attach.Config) {
					resolve := config.Resolve
					config.Memory = memory
					config.Resolve = func(ctx context.Context, query string) (use.Target, error) {
						if time.Now().Before(returnsAt) {
							return use.Target{}, registry.ErrNotFound
						}
						return resolve(ctx, query)
					}
				})

				program := b.connectForLong()
				defer program.Close()
				if err := b.status().Err; !errors.Is(err, registry.ErrNotFound) {
					t.Errorf("the status has the error %v, want the missing device", err)
				}
				time.Sleep(c.absence + 3*time.Second)
				if got := isHungUp(program); got != c.isHungUp || (b.status().State == use.Connected) == c.isHungUp {
					t.Errorf("hung up = %v in the state %v, want %v", got, b.status().State, c.isHungUp)
				}
			})
		})
	}
}

func TestZWaveClientIsHungUpOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := bridgetest.NewFixture(t, labOwner(profile.Rule{}), bridgetest.Pinned)
		defer f.Close()
		f.Kind = "zwave"
		b := attachVirtually(t, f, anyTCPPort)

		first := b.connectForLong()
		b.beginOutage()
		time.Sleep(40 * time.Second)
		if !isHungUp(first) {
			t.Fatal("the client that had the stick is still connected")
		}

		second := b.connectForLong()
		defer second.Close()
		b.write(second, "unlock", 10*time.Minute)
		b.endOutage()
		b.wantDelivery("", len("unlock"))
		b.wantFlow(second)
	})
}

func TestWaitingZWaveClientTakesItsStick(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := bridgetest.NewFixture(t, labOwner(profile.Rule{}), bridgetest.Pinned)
		defer f.Close()
		f.Kind = "zwave"
		var isCut atomic.Bool
		isCut.Store(true)
		b := attachVirtually(t, f, anyTCPPort, func(c *attach.Config) {
			dial := c.Dial
			c.Dial = func(ctx context.Context, owner identity.NodeID) (net.Conn, error) {
				if isCut.Load() {
					return nil, bridgetest.ErrCut
				}
				return dial(ctx, owner)
			}
		})

		program := b.connectForLong()
		defer program.Close()
		time.Sleep(time.Minute)
		console := f.OpenRaw(f.Consumer(2, time.Minute), "lab", session.TakeNormal)
		defer console.Close()

		isCut.Store(false)
		time.Sleep(5 * time.Second)
		b.wantFlow(program)
	})
}

// A program opens the PTY of an absent Z-Wave stick, and the agent restarts after the hold time.
func TestWaitForZWaveStickSurvivesRestart(t *testing.T) {
	for name, restart := range map[string]func(*restartFixture){
		"restart": (*restartFixture).restart,
		"crash":   func(r *restartFixture) { r.crash(same) },
	} {
		t.Run(name, func(t *testing.T) {
			r := newRestartFixture(t)
			r.hold = 100 * time.Millisecond
			r.configure = func(c *attach.Config) {
				c.Resolve = func(context.Context, string) (use.Target, error) {
					return use.Target{Owner: bridgetest.Owner, Device: "lab", Kind: "zwave"}, nil
				}
			}
			r.reach(false)
			r.restart()

			app := r.open()
			mustWrite(t, app, []byte("queued"))
			wait.Until(t, "the hold time expires", func() bool { return attach.IsLongWaitRecorded(r.files.memory()) })
			setBaud(t, app, 19200)
			wait.Until(t, "the agent has the setting", func() bool { return attach.RecordedBaud(r.files.memory()) == 19200 })

			r.hold = longHold
			restart(r)
			r.reach(true)
			r.becomes(use.Connected)
			mustWrite(t, app, []byte("next"))
			wantRead(t, r.stick, []byte("next"))
			r.wantBaud(19200)
		})
	}
}
