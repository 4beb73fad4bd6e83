package use_test

import (
	"bytes"
	"fmt"
	"net"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/serialspan/serialspan/bridge/internal/bridgetest"
	"github.com/serialspan/serialspan/bridge/profile"
	"github.com/serialspan/serialspan/bridge/publish"
	"github.com/serialspan/serialspan/bridge/session"
	"github.com/serialspan/serialspan/bridge/use"
	"github.com/serialspan/serialspan/mesh/identity"
)

// hostSleep simulates the suspends of a host, which take almost no time on its monotonic clock.
type hostSleep struct{ slept atomic.Int64 }

func (h *hostSleep) total() time.Duration { return time.Duration(h.slept.Load()) }

func (h *hostSleep) suspend(d time.Duration) {
	synctest.Wait()
	h.slept.Add(int64(d))
	time.Sleep(50 * time.Millisecond)
}

// sleepFixture is a program and a device on two hosts that can be suspended.
type sleepFixture struct {
	busFixture
	consumer, owner hostSleep
	use             *use.Use
}

func newSleepFixture(t *testing.T, rule profile.Rule, assist session.Assist) *sleepFixture {
	s := new(sleepFixture)
	s.Fixture = bridgetest.NewFixture(t, publish.Config{Slept: s.owner.total, Policy: profile.Policy{Rules: []profile.Rule{rule}}}, bridgetest.Zwave)
	t.Cleanup(s.Close)
	s.stall(0)
	s.Set(func() {
		s.Serve = func(conn net.Conn) {
			_ = s.Publisher.Serve(s.OwnerCtx, stalling{conn, &s.busFixture}, identity.NodeID{1})
		}
	})
	s.owner.suspend(time.Hour) // before the session, so it must not count
	s.consumer.suspend(time.Hour)
	config := s.Uses(1, session.DefaultHold)
	config.Slept = s.consumer.total
	s.use = use.New(&config, s.Logger("consumer"), new(inbox), use.NewMemory(session.TakeNormal), use.Options{Device: busName, Assist: assist})
	s.use.Start(s.Ctx, &s.Running, func(error) {})
	time.Sleep(3 * time.Second)
	s.port = s.Port(bridgetest.Zwave.Path)
	return s
}

func (s *sleepFixture) send(p []byte) {
	if err := s.use.Send(p); err != nil {
		s.T.Fatal(err)
	}
	synctest.Wait()
}

func (s *sleepFixture) duringOutage(f func()) {
	s.Set(func() { s.Down = true })
	s.Cut()
	synctest.Wait()
	f()
	s.Set(func() { s.Down = false })
	s.Changed()
}

// Each scenario runs twice. Its command must reach the device without a suspend, and be dropped after a long one.
func TestCommandsAgeDuringSuspend(t *testing.T) {
	limited := profile.Rule{Match: profile.Match{VID: "0658"}, MaxStale: 2 * time.Second}
	getVersion := []byte{0x01, 0x03, 0x00, 0x15, 0xe9}
	waitsAtConsumer := func(s *sleepFixture, command []byte, d time.Duration) {
		s.duringOutage(func() {
			s.send(command)
			s.consumer.suspend(d)
		})
	}
	isInFlight := func(s *sleepFixture, command []byte, d time.Duration) {
		s.stall(300 * time.Millisecond)
		s.send(command)
		s.consumer.suspend(d)
		s.owner.suspend(d)
	}

	for name, test := range map[string]struct {
		rule    profile.Rule
		assist  session.Assist
		command []byte
		play    func(s *sleepFixture, command []byte, d time.Duration)
	}{
		"bytes at the consumer":        {limited, session.AssistNone, []byte("open"), waitsAtConsumer},
		"bytes in flight":              {limited, session.AssistNone, []byte("open"), isInFlight},
		"Modbus write at the consumer": {busRule(), session.AssistNone, request(6, 1), waitsAtConsumer},
		"Modbus write in flight":       {busRule(), session.AssistNone, request(6, 1), isInFlight},
		"Modbus write at the owner": {busRule(), session.AssistNone, request(6, 1), func(s *sleepFixture, command []byte, d time.Duration) {
			s.send(request(3, 1))
			s.wire(request(3, 1))
			s.send(command)
			s.consumer.suspend(d)
			s.owner.suspend(d)
			s.says(value(1))
		}},
		"Z-Wave frame at the consumer": {limited, session.AssistBoth, getVersion, waitsAtConsumer},
		"Z-Wave repeat at the owner": {limited, session.AssistBoth, getVersion, func(s *sleepFixture, command []byte, d time.Duration) {
			s.send(command)
			s.wire(command)
			s.owner.suspend(d)
		}},
	} {
		for _, d := range []time.Duration{0, 100 * time.Second} {
			t.Run(fmt.Sprint(name, "/", d), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					s := newSleepFixture(t, test.rule, test.assist)
					arrives := func() bool {
						var got []byte
						for range 150 { // keep reading, because a Modbus write left in the port is withdrawn
							time.Sleep(100 * time.Millisecond)
							more, _ := bridgetest.ReadExactly(s.port.ToDevice, s.port.ToDevice.Len())
							got = append(got, more...)
						}
						return bytes.Contains(got, test.command)
					}

					test.play(s, test.command, d)
					if got := arrives(); got != (d == 0) {
						t.Errorf("command arrived = %v, want %v", got, d == 0)
					}

					s.send(test.command)
					if !arrives() {
						t.Error("the next command is lost")
					}
				})
			})
		}
	}
}

func TestBytesWrittenAfterSuspendAreFresh(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSleepFixture(t, profile.Rule{Match: profile.Match{VID: "0658"}, MaxStale: 2 * time.Second}, session.AssistNone)
		s.duringOutage(func() {
			s.send([]byte("old"))
			s.consumer.suspend(time.Hour)
			s.send([]byte("fresh"))
		})
		time.Sleep(time.Second)
		s.wire([]byte("fresh"))
		if stats, _ := s.use.Link().View(); stats.Stale != 3 || stats.Resumed != 1 {
			t.Errorf("stats = %+v, want 3 stale bytes and one resume", stats)
		}
	})
}

// Time spent suspended counts towards a Zigbee command's age. The test suspends both hosts, because virtual time cannot
// pass for only one of them.
func TestZigbeeCommandAgesDuringSuspend(t *testing.T) {
	for slept, want := range map[time.Duration]int{0: 1, time.Minute: 0} {
		synctest.Test(t, func(t *testing.T) {
			z := newZigbeeFixture(t, session.AssistZigbee, "ezsp", "", func(z *zigbeeFixture) { z.owner.Slept = z.sleep.total })
			z.settle("start", 1)

			z.isIdle = true
			z.cut(func() {
				z.program.wish()
				z.run(2 * zigbeeTick)
				z.sleep.suspend(slept)
			})
			z.run(8 * time.Second)
			if got := len(z.stick.carriedOut[z.program.wished]); got != want {
				t.Errorf("after %v of sleep, the command ran %d times, want %d", slept, got, want)
			}

			z.isIdle = false
			z.settle("after the suspend", 1)
		})
	}
}
