package attach_test

import (
	"fmt"
	"maps"
	"strings"
	"testing"
	"time"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/bridge/internal/bridgetest"
	"github.com/serialspan/serialspan/bridge/line"
	"github.com/serialspan/serialspan/bridge/profile"
	"github.com/serialspan/serialspan/bridge/session"
)

// runScripts connects n times at an interval, and sends a numbered command each time. It returns the commands.
func (b *virtualFixture) runScripts(n int, interval time.Duration) (commands []string) {
	for i := range n {
		commands = append(commands, fmt.Sprintf("<%02d>", i))
		b.script(commands[i], interval)
	}
	return commands
}

// A till connects for each receipt, every 8 s of an outage.
func TestReceiptsOfAnOutage(t *testing.T) {
	listeners := maps.Clone(eachListener)
	listeners["shared rfc2217"] = client.AttachmentSpec{Device: "lab", RFC2217: anyTCPPort.TCP, Busy: profile.BusyShare}
	for name, spec := range listeners {
		t.Run(name+"/the printer stays on", func(t *testing.T) {
			onSite(t, printerRule, false, spec, func(_ *testing.T, s *site) {
				s.beginOutage()
				receipts := s.runScripts(10, 8*time.Second)
				s.endOutage()
				s.wantDelivery(strings.Join(receipts, ""), 0)
			})
		})

		t.Run(name+"/the printer restarts", func(t *testing.T) {
			onSite(t, printerRule, false, spec, func(_ *testing.T, s *site) {
				s.beginOutage()
				before := s.runScripts(3, 8*time.Second)
				deviceIsOff(s, func() { time.Sleep(10 * time.Second) })
				time.Sleep(10 * time.Second)
				s.script("after", time.Minute)
				s.endOutage()
				s.wantDelivery("after", len(strings.Join(before, "")))
			})
		})
	}
}

// With default settings, a script connects every 2 s of an outage.
func TestClosedClientsExpireFromTheirConnect(t *testing.T) {
	for name, spec := range map[string]client.AttachmentSpec{"tcp": anyTCPPort, "rfc2217": anyRFC2217Port} {
		t.Run(name, func(t *testing.T) {
			onSite(t, profile.Rule{}, false, spec, func(t *testing.T, s *site) {
				s.beginOutage()
				commands := s.runScripts(14, 2*time.Second)
				s.endOutage()
				time.Sleep(20 * time.Second)

				got := s.received()
				if recent := strings.Join(commands[8:], ""); !strings.HasSuffix(got, recent) || strings.Contains(got, commands[5]) {
					t.Errorf("the device got %q, want %q from the last 12 s, and nothing from 18 s ago", got, recent)
				}
				if lost, want := int(s.status().Lost), len(strings.Join(commands, ""))-len(got); lost != want {
					t.Errorf("%d bytes count as lost, want %d", lost, want)
				}
			})
		})
	}
}

// Without an outage, the time in the queue does not count.
func TestQueuedClientsDoNotExpire(t *testing.T) {
	for name, rule := range map[string]profile.Rule{"default": {}, "long hold": longHoldRule, "printer": printerRule} {
		rule.Line = line.Default()
		rule.Line.Baud = 1200 // so that a second without progress is normal
		t.Run(name+"/behind a long job", func(t *testing.T) {
			onSite(t, rule, false, anyTCPPort, func(t *testing.T, s *site) {
				job := string(bridgetest.Noise(1, 100_000))
				s.script(job, time.Second)
				want := job + strings.Join(s.runScripts(3, 0), "")

				var got string
				for range 60 {
					time.Sleep(time.Second)
					got += s.received()
				}
				if got != want || s.status().Lost != 0 {
					t.Errorf("the device got %d bytes, and %d count as lost; want %d and none", len(got), s.status().Lost, len(want))
				}
			})
		})

		t.Run(name+"/on a slow link", func(t *testing.T) {
			onSite(t, rule, false, anyTCPPort, func(_ *testing.T, s *site) {
				s.bridge.Set(func() { s.roundTrip = 300 * time.Millisecond })
				s.slowSessions()
				s.wantDelivery(strings.Join(s.runScripts(30, 0), ""), 0)
			})
		})

		t.Run(name+"/in a short outage", func(t *testing.T) {
			onSite(t, rule, false, anyTCPPort, func(_ *testing.T, s *site) {
				s.beginOutage()
				commands := s.runScripts(5, 2*time.Second)
				s.endOutage()
				s.wantDelivery(strings.Join(commands, ""), 0)
			})
		})
	}
}

// A script has the port open when the network and the gateway fail together. The network is back first.
func TestExitedJobAfterAnOutageOfTheNetworkAndTheGateway(t *testing.T) {
	for name, test := range map[string]struct {
		fault func(*site, func())
		want  string
	}{"a power cut": {gatewayLosesPower, ""}, "the gateway stays on": {gatewayIsUnreachable, "heat"}} {
		t.Run(name, func(t *testing.T) {
			onSite(t, printerRule, true, anyTCPPort, func(t *testing.T, s *site) {
				script := s.connectForLong()
				time.Sleep(time.Second)
				test.fault(s, func() {
					networkIsDown(s, func() {
						s.write(script, "heat", 0)
						_ = script.Close()
						time.Sleep(50 * time.Second)
					})
					time.Sleep(3 * time.Second)
				})

				time.Sleep(30 * time.Second)
				if got := s.received(); got != test.want || s.hasCountedLoss() != (got == "") {
					t.Errorf("the printer got %q, and a loss is counted: %v; want %q, or else a loss", got, s.hasCountedLoss(), test.want)
				}
			})
		})
	}
}

func TestQueuedClientAfterOutagesOfAnEarlierJob(t *testing.T) {
	for name, test := range map[string]struct {
		rule    profile.Rule
		fault   func(*site, func())
		times   int
		lasts   time.Duration
		arrives bool
	}{
		"two short outages":         {defaultRule, networkIsDown, 2, 10 * time.Second, true},
		"an outage within the hold": {longHoldRule, networkIsDown, 1, 22 * time.Second, true},
		"a printer stays on":        {printerRule, networkIsDown, 1, 100 * time.Second, true},
		"a printer is replugged":    {printerRule, deviceIsOff, 1, 2 * time.Second, true},
		"a printer is off":          {printerRule, deviceIsOff, 1, 100 * time.Second, false},
	} {
		test.rule.Line = line.Default()
		test.rule.Line.Baud = 1200 // so that a second without progress is normal
		t.Run(name, func(t *testing.T) {
			onSite(t, test.rule, false, anyTCPPort, func(t *testing.T, s *site) {
				var got string
				readFor := func(d time.Duration) {
					for range d / time.Second {
						time.Sleep(time.Second)
						got += s.received()
					}
				}

				s.script(strings.Repeat("x", 200_000), 0)
				readFor(time.Second)
				s.script("second", 0)
				for range test.times {
					readFor(4 * time.Second)
					test.fault(s, func() { readFor(test.lasts) })
				}
				readFor(2 * time.Minute)
				if arrives := strings.HasSuffix(got, "second"); arrives != test.arrives {
					t.Errorf("the second job arrives: %v, want %v", arrives, test.arrives)
				}
			})
		})
	}
}

// The gateway's window opens only every few seconds, while a second job waits.
func TestQueuedJobDoesNotCutAGatewaysJobShort(t *testing.T) {
	job := strings.Repeat("x", 100_000)
	for name, test := range map[string]struct {
		rule    profile.Rule
		pause   time.Duration
		isWhole bool
	}{
		"a slow line":      {defaultRule, 10 * time.Second, true},
		"a slow printer":   {printerRule, 10 * time.Second, true},
		"a stopped device": {defaultRule, time.Minute, false},
		"max_stale":        {profile.Rule{MaxStale: time.Second}, 10 * time.Second, false},
	} {
		t.Run(name, func(t *testing.T) {
			onSite(t, test.rule, true, anyTCPPort, func(t *testing.T, s *site) {
				s.gateway.SetPause(test.pause)
				s.script(job, time.Second)
				s.script("second", 10*time.Minute)

				got := s.received()
				if isWhole := got == job+"second"; isWhole != test.isWhole || s.hasCountedLoss() == isWhole {
					t.Errorf("%d bytes have arrived, and a loss is counted: %v; want both jobs whole: %v", len(got), s.hasCountedLoss(), test.isWhole)
				}
			})
		})
	}
}

// A till connects long after its last receipt, while the owner still takes the gateway for silent.
func TestNewClientWaitsForAPrintersGateway(t *testing.T) {
	for name, test := range map[string]struct {
		rule      profile.Rule
		backAfter time.Duration
		want      string
	}{
		"a printer":             {printerRule, 4 * time.Second, "receipt"},
		"a printer that is off": {printerRule, time.Minute, ""},
		"another device":        {longHoldRule, 4 * time.Second, ""},
	} {
		t.Run(name, func(t *testing.T) {
			onSite(t, test.rule, true, anyTCPPort, func(t *testing.T, s *site) {
				time.Sleep(time.Hour)
				gatewayLosesPower(s, func() {
					time.Sleep(35 * time.Second)
					s.script("receipt", test.backAfter)
				})

				time.Sleep(30 * time.Second)
				if got := s.received(); got != test.want {
					t.Errorf("the device got %q, want %q", got, test.want)
				}
			})
		})
	}
}

// A program polls its 3D printer for a minute. A script's command must not be executed when that ends.
func TestCommandDoesNotWaitForAPrint(t *testing.T) {
	onSite(t, profile.Rule{Kind: "printer", Hold: 10 * time.Minute}, false, anyTCPPort, func(_ *testing.T, s *site) {
		other := s.bridge.OpenRaw(s.bridge.Consumer(2, 0), "lab", session.TakeForce)
		for i := range 12 {
			_, _ = other.Write([]byte("?"))
			time.Sleep(time.Second)
			_, _ = virtualStick{s.bridge}.port().FromDevice.Write([]byte("ok\n"))
			if i == 1 {
				s.script("heat", 0)
			}
			time.Sleep(4 * time.Second)
		}
		s.wantDelivery(strings.Repeat("?", 12), len("heat"))
	})
}

// One till keeps its port open, and is busy for a minute. Another connects for each receipt meanwhile.
func TestReceiptsWaitForAnotherTill(t *testing.T) {
	for name, spec := range eachListener {
		t.Run(name, func(t *testing.T) {
			onSite(t, profile.Rule{Kind: "printer", Hold: 10 * time.Minute}, false, spec, func(_ *testing.T, s *site) {
				time.Sleep(time.Minute)
				other := s.bridge.OpenRaw(s.bridge.Consumer(2, 0), "lab", session.TakeNormal)
				var receipts string
				for i := range 8 {
					_, _ = other.Write([]byte("."))
					receipts += fmt.Sprintf("<%d>", i)
					s.script(fmt.Sprintf("<%d>", i), 8*time.Second)
				}
				s.wantDelivery("........"+receipts, 0)
			})
		})
	}
}
