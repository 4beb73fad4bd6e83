package bridge_test

import (
	"bytes"
	"testing"
	"time"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/bridge/internal/bridgetest"
	"github.com/serialspan/serialspan/bridge/internal/incident"
	"github.com/serialspan/serialspan/bridge/line"
	"github.com/serialspan/serialspan/bridge/profile"
	"github.com/serialspan/serialspan/bridge/session"
	"github.com/serialspan/serialspan/bridge/use"
)

// fastRate is the number of bytes per second that fastLine carries. It fills a window in under 3 s, and
// session.MaxBuffer in 44 s.
const fastRate = 96_000

var fastLine = line.Settings{Baud: 10 * fastRate, DataBits: 8}

func TestLoggerSurvivesOutageOf55Minutes(t *testing.T) {
	for name, o := range map[string]use.Options{"read-write": {}, "read-only": {ReadOnly: true}} {
		t.Run(name, func(t *testing.T) {
			withLogger(t, profile.Rule{Hold: time.Hour}, func(t *testing.T, f *loggerFixture) {
				p := f.start(1, o, nil)
				f.send(960, time.Minute)

				f.beginOutage()
				f.send(960, 55*time.Minute)
				f.endOutage()
				f.send(960, time.Minute)
				f.wantEverything(t, p)
			})
		})
	}
}

// The logger goes on sending while its program reads the buffered bytes late, and while a second outage interrupts it.
func TestLoggerKeepsSendingWhileProgramCatchesUp(t *testing.T) {
	withLogger(t, profile.Rule{Hold: time.Hour}, func(t *testing.T, f *loggerFixture) {
		p := f.open()
		p.reading.shut()
		for range 2 {
			f.beginOutage()
			f.send(960, 10*time.Minute)
			f.endOutage()
			f.send(960, 30*time.Second)
		}

		p.reading.open()
		time.Sleep(time.Second)
		f.wantEverything(t, p)
	})
}

func TestFullBufferIsOneGapForEachOutage(t *testing.T) {
	for _, test := range []struct {
		name     string
		hold     time.Duration
		outage   time.Duration
		buffered int
	}{
		{"without a hold from the user, the buffer does not grow", 0, 12 * time.Second, session.DefaultWindow},
		{"with a hold, it grows to its limit", time.Hour, time.Minute, session.MaxBuffer},
	} {
		t.Run(test.name, func(t *testing.T) {
			withLogger(t, profile.Rule{Hold: test.hold, Line: fastLine}, func(t *testing.T, f *loggerFixture) {
				p := f.open()
				for outages := 1; outages <= 2; outages++ {
					f.beginOutage()
					f.send(fastRate, test.outage)
					f.endOutage()

					f.wantGaps(t, p, outages)
					if each := len(p.got()) / outages; each < test.buffered || each > test.buffered+2*ttyBufferSize {
						t.Errorf("the program received %d bytes for each outage, want about %d", each, test.buffered)
					}
				}

				if lost := f.Only().Lost; lost != 0 {
					t.Errorf("the gaps have %d bytes, want an unknown size", lost)
				}
			})
		})
	}
}

func TestBufferDoesNotGrowWithMaxStale(t *testing.T) {
	withLogger(t, profile.Rule{Hold: time.Hour, MaxStale: time.Hour, Line: fastLine}, func(t *testing.T, f *loggerFixture) {
		p := f.open()
		f.beginOutage()
		f.send(fastRate, 12*time.Second)
		f.endOutage()

		f.wantGaps(t, p, 1)
		if got := len(p.got()); got > session.DefaultWindow+2*ttyBufferSize {
			t.Errorf("the program received %d bytes, want about one window", got)
		}
	})
}

// A device that can wait loses nothing when the buffer is full.
func TestNoGapForDeviceThatWaits(t *testing.T) {
	withFlow := func(flow line.Flow) profile.Rule {
		settings := fastLine
		settings.Flow = flow
		return profile.Rule{Line: settings}
	}

	for _, test := range []struct {
		name, path string
		rule       profile.Rule
	}{
		{"RTS/CTS", "/dev/ttyUSB0", withFlow(line.FlowRTSCTS)},
		{"XON/XOFF", "/dev/ttyUSB0", withFlow(line.FlowXONXOFF)},
		{"ttyACM", "/dev/ttyACM0", withFlow(line.FlowNone)},
	} {
		t.Run(test.name, func(t *testing.T) {
			withLoggerAt(t, test.path, test.rule, func(t *testing.T, f *loggerFixture) {
				p := f.open()
				tty := f.Port(f.path).FromDevice
				f.beginOutage()
				f.sent = bridgetest.Noise(1, 2*session.DefaultWindow)
				f.Running.Go(func() { _, _ = tty.Write(f.sent) })

				time.Sleep(12 * time.Second)
				f.endOutage()
				f.wantEverything(t, p)
			})
		})
	}
}

func TestNoGapForGatewayThatWaits(t *testing.T) {
	withLossFixture(t, profile.Rule{Match: profile.Match{Path: gatewayPath}}, func(t *testing.T, s *lossFixture) {
		port := s.OpenRaw(s.Consumer(1, 0), "stick", session.TakeNormal)
		var gateway *bridgetest.Stream
		s.Set(func() { gateway, s.Down = s.conns[0], true })
		s.Cut()

		sent := bridgetest.Noise(1, 2*session.DefaultWindow)
		_, _ = gateway.Write(sent)
		time.Sleep(10 * time.Second)
		s.Set(func() { s.Down = false })

		if got, err := bridgetest.ReadExactly(port, len(sent)); err != nil || !bytes.Equal(got, sent) {
			t.Errorf("the program did not receive the gateway's bytes: %v", err)
		}
		if gaps := s.Only().Gaps; gaps != 0 {
			t.Errorf("got %d gaps, want none", gaps)
		}
	})
}

// A buffer that is full because the program does not read has nothing to do with an outage.
func TestNoGapForProgramThatDoesNotRead(t *testing.T) {
	for name, event := range map[string]func(*loggerFixture){
		"the network stays up": func(*loggerFixture) {},
		"the path changes":     func(f *loggerFixture) { f.Cut() },
		"an outage follows":    (*loggerFixture).beginOutage,
	} {
		t.Run(name, func(t *testing.T) {
			withLogger(t, profile.Rule{Line: fastLine}, func(t *testing.T, f *loggerFixture) {
				p := f.open()
				p.reading.shut()
				defer p.reading.open()

				f.send(fastRate, 10*time.Second)
				event(f)
				f.send(fastRate, 10*time.Second)
				if gaps := f.incidentsOf(incident.Gap); len(gaps) > 0 {
					t.Errorf("gaps = %+v, want none", gaps)
				}
			})
		})
	}
}

func TestNoGapIfOutageFitsIntoWindow(t *testing.T) {
	withLogger(t, profile.Rule{Line: line.Settings{Baud: 115200, DataBits: 8}}, func(t *testing.T, f *loggerFixture) {
		p := f.open()
		f.beginOutage()
		f.send(11520, 12*time.Second)
		f.endOutage()
		f.wantEverything(t, p)
	})
}

// A program that purges its input must not receive the rest of the owner's buffer afterwards.
func TestPurgeDropsEnlargedBuffer(t *testing.T) {
	withLogger(t, profile.Rule{Hold: time.Hour, Line: fastLine}, func(t *testing.T, f *loggerFixture) {
		port, err := f.Consumer(1, 0).Open("logger", client.PortOptions{})
		if err != nil {
			t.Fatal(err)
		}
		f.beginOutage()
		f.send(fastRate, 20*time.Second)
		f.endOutage()

		if err := port.ResetInputBuffer(); err != nil {
			t.Fatal(err)
		}
		_, _ = f.Port(f.path).FromDevice.Write([]byte("fresh"))
		if got, err := bridgetest.ReadExactly(port, 5); err != nil || string(got) != "fresh" {
			t.Errorf("read %q, %v after the purge, want fresh", got, err)
		}
	})
}

// Once the program has caught up, the buffer is one window again, and does not grow while there is a stream.
func TestBufferIsReleasedAfterOutage(t *testing.T) {
	withLogger(t, profile.Rule{Hold: time.Hour, Line: fastLine}, func(t *testing.T, f *loggerFixture) {
		p := f.open()
		f.beginOutage()
		f.send(fastRate, 20*time.Second)
		f.endOutage()
		before := f.Only().Sent

		p.reading.shut()
		defer p.reading.open()
		f.send(fastRate, 20*time.Second)
		if buffered := f.Only().Sent - before; buffered > session.DefaultWindow {
			t.Errorf("the owner has buffered %d bytes, want at most one window", buffered)
		}
	})
}

// The stream stops accepting bytes long before the outage is detected. The port must still be read meanwhile.
func TestFastLoggerLosesNothingAtStartOfOutage(t *testing.T) {
	withLogger(t, profile.Rule{Hold: time.Minute, Line: fastLine}, func(t *testing.T, f *loggerFixture) {
		p := f.open()
		f.send(fastRate, time.Second)

		f.beginOutage()
		f.send(fastRate, 30*time.Second)
		f.endOutage()
		f.wantEverything(t, p)
	})
}
