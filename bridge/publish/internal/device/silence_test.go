package device_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/serialspan/serialspan/bridge/internal/bridgetest"
	"github.com/serialspan/serialspan/bridge/internal/incident"
	"github.com/serialspan/serialspan/bridge/line"
	"github.com/serialspan/serialspan/bridge/profile"
	"github.com/serialspan/serialspan/bridge/publish"
	"github.com/serialspan/serialspan/bridge/session"
)

// meter is a fixture with a single device named "meter". It records each replug.
type meter struct {
	*bridgetest.Fixture
	replugs []string // times since the start
}

func withMeter(t *testing.T, rule profile.Rule, known profile.Profile, test func(*meter)) {
	synctest.Test(t, func(t *testing.T) {
		m, began := &meter{}, time.Now()
		rule.Match, rule.Name, rule.Profile = profile.Match{Path: bridgetest.Pinned.Path}, "meter", "meter"
		known.Name = "meter"
		config := publish.Config{Policy: profile.Policy{Rules: []profile.Rule{rule}, Profiles: []profile.Profile{known}}}
		config.Ports.Replug = func(string, string) (bool, error) {
			m.Set(func() { m.replugs = append(m.replugs, time.Since(began).String()) })
			return true, nil
		}
		m.Fixture = bridgetest.NewFixture(t, config, bridgetest.Pinned)
		defer m.Close()
		test(m)
	})
}

func (m *meter) open() *bridgetest.Peer { return m.DialOwner(session.Open{Device: "meter"}) }

func (m *meter) sends(text string) {
	_, _ = io.WriteString(m.Port(bridgetest.Pinned.Path).FromDevice, text)
}

// after waits, then checks that the registry and the problems report the given reason for silence.
func (m *meter) after(wait time.Duration, silent string) {
	m.T.Helper()
	time.Sleep(wait)
	synctest.Wait()
	have, problems := m.Device("meter").Silent, strings.Join(m.Publisher.Problems(), "\n")
	if have != silent || strings.Contains(problems, "device meter: silent: "+silent) != (silent != "") {
		m.T.Errorf("silent: %q, want %q; problems: %s", have, silent, problems)
	}
}

func (m *meter) wasReplugged(want ...string) {
	m.T.Helper()
	synctest.Wait()
	m.Set(func() {
		if !slices.Equal(m.replugs, want) {
			m.T.Errorf("replugged at %v, want %v", m.replugs, want)
		}
	})
}

const (
	sentNothing = "it has sent nothing for more than 30s"
	noAnswer    = "it has not responded to several writes"
)

var replugRule = profile.Rule{Expect: 30 * time.Second, WhenSilent: profile.Replug}

// TestExpect checks that silence is measured only while the port is open, and that by default a silent device is
// neither probed nor replugged.
func TestExpect(t *testing.T) {
	withMeter(t, profile.Rule{Expect: 30 * time.Second}, profile.Profile{}, func(m *meter) {
		m.after(3*time.Minute, "")
		m.open()
		m.after(29*time.Second, "")
		m.sends("telegram")
		m.after(29*time.Second, "")
		m.after(2*time.Second, sentNothing)
		m.sends("telegram")
		m.after(time.Second, "")
		m.Unplug()
		m.after(3*time.Minute, "")
		m.Plug(bridgetest.Pinned)
		m.after(20*time.Second, "")
		m.after(3*time.Minute, sentNothing)
		m.wasReplugged()
		if n := m.Publisher.Totals()["meter"].ToDevice; n != 0 {
			m.T.Errorf("the device got %d bytes, want 0", n)
		}
	})
}

// poll writes a request to the meter, which responds. Then it waits 10 s.
func (m *meter) poll(p *bridgetest.Peer) {
	p.Write([]byte("?"))
	time.Sleep(time.Second)
	m.sends("reading")
	m.after(10*time.Second, "")
}

// TestUnpolledMeter checks that a meter that only responds is silent only if a poll gets no response.
func TestUnpolledMeter(t *testing.T) {
	withMeter(t, replugRule, profile.Profile{}, func(m *meter) {
		p := m.open()
		m.poll(p)
		m.poll(p)
		p.Close()
		m.after(time.Hour, "")

		p = m.open()
		m.after(time.Minute, "")
		m.poll(p)
		m.after(time.Hour, "")
		m.wasReplugged()

		p.Write([]byte("?"))
		m.after(4*time.Second, "")
		p.Write([]byte("?"))
		m.after(2*time.Second, sentNothing)
		p.Close()
		m.after(time.Second, sentNothing)
	})
}

// TestMeterThatStreamsBetweenCommands lets a meter die soon after the last command. It has sent more than responses.
func TestMeterThatStreamsBetweenCommands(t *testing.T) {
	withMeter(t, profile.Rule{Expect: 30 * time.Second}, profile.Profile{}, func(m *meter) {
		p := m.open()
		for range 3 {
			p.Write([]byte("?"))
			for range 2 {
				time.Sleep(500 * time.Millisecond)
				m.sends("reading")
			}
		}
		m.after(31*time.Second, sentNothing)
	})
}

// TestMeterThatSendsUnasked checks that commands do not excuse the silence of a meter that also sends by itself.
func TestMeterThatSendsUnasked(t *testing.T) {
	for name, tt := range map[string]struct {
		polls   int
		pause   time.Duration
		unasked string
	}{
		"dead from the start":   {},
		"one command":           {polls: 1},
		"sends after commands":  {polls: 3, unasked: "telegram"},
		"sends after some time": {polls: 3, pause: time.Hour, unasked: "telegram"},
	} {
		t.Run(name, func(t *testing.T) {
			withMeter(t, profile.Rule{Expect: 30 * time.Second}, profile.Profile{}, func(m *meter) {
				p := m.open()
				for range tt.polls {
					m.poll(p)
				}
				time.Sleep(tt.pause)
				m.sends(tt.unasked)
				p.Close()
				m.after(31*time.Second, sentNothing)
			})
		})
	}
}

// TestSlowConsumerIsNoSilence checks that a device is not reported as silent while a full window keeps the owner
// from reading the port.
func TestSlowConsumerIsNoSilence(t *testing.T) {
	withMeter(t, replugRule, profile.Profile{}, func(m *meter) {
		m.OpenRaw(m.Consumer(1, 0), "meter", session.TakeNormal) // this consumer never reads
		port := m.Port(bridgetest.Pinned.Path)
		m.Running.Go(func() { _, _ = port.FromDevice.Write(make([]byte, 2<<20)) })
		m.after(5*time.Minute, "")
		if port.FromDevice.Len() == 0 {
			m.T.Error("the device is not held up")
		}
		m.wasReplugged()
	})
}

// TestAlwaysAnswers checks that several unanswered writes mark a device as silent, but idle time or a single
// fragmented frame does not. Without Expect, the device is never replugged.
func TestAlwaysAnswers(t *testing.T) {
	for _, answers := range []bool{true, false} {
		withMeter(t, profile.Rule{WhenSilent: profile.Replug}, profile.Profile{AlwaysAnswers: answers}, func(m *meter) {
			app := m.OpenRaw(m.Consumer(1, 0), "meter", session.TakeNormal)
			for range 10 {
				_, _ = io.WriteString(app, "piece")
				time.Sleep(time.Millisecond)
			}
			m.after(3*time.Minute, "")
			_, _ = io.WriteString(app, "second")
			m.after(time.Minute, "")
			_, _ = io.WriteString(app, "third")
			m.after(4*time.Second, "")
			m.after(3*time.Minute, map[bool]string{true: noAnswer}[answers])
			m.sends("ack")
			m.after(time.Second, "")
			m.wasReplugged()
		})
	}
}

// TestAcknowledgementsNeedNoAnswer checks that Z-Wave and ASH acknowledgements do not count as unanswered writes
// unless a command follows them.
func TestAcknowledgementsNeedNoAnswer(t *testing.T) {
	for write, want := range map[string]string{
		"\x06": "", "\x15": "", "\x18\x06": "",
		"\x81\x60\x59\x7e": "", "\xa6\x34\xdc\x7e": "", "\x83\x40\x1b\x7e\x84\x30\xfc\x7e": "", "\xa0\x54\x7d\x3a\x7e": "",
		"\x06\x01\x03\x00\x15\xe9":     noAnswer, // an ACK and a request
		"\x1a\xc0\x38\xbc\x7e":         noAnswer, // ASH's reset
		"\x06\x42\x21\xa8\x56\x8d\x7e": noAnswer, // an ASH DATA frame can start with the Z-Wave ACK byte
	} {
		t.Run(fmt.Sprintf("%x", write), func(t *testing.T) {
			withMeter(t, profile.Rule{}, profile.Profile{AlwaysAnswers: true}, func(m *meter) {
				app := m.OpenRaw(m.Consumer(1, 0), "meter", session.TakeNormal)
				for range 4 {
					_, _ = io.WriteString(app, write)
					time.Sleep(time.Second)
				}
				m.after(10*time.Second, want)
			})
		})
	}
}

func TestReplugThreeTimesAnHour(t *testing.T) {
	withMeter(t, replugRule, profile.Profile{}, func(m *meter) {
		m.open()
		m.after(time.Hour, sentNothing)
		if problems := fmt.Sprint(m.Publisher.Problems()); !strings.Contains(problems, "three times within an hour") {
			m.T.Errorf("problems = %s, want the limit of three replugs per hour", problems)
		}
		time.Sleep(5 * time.Minute)
		m.wasReplugged("30s", "1m0s", "1m30s", "1h0m30s", "1h1m0s", "1h1m30s")
	})
}

func TestReplugSparesBootloaders(t *testing.T) {
	control := func(c session.Control) func(*meter, *bridgetest.Peer) {
		return func(_ *meter, p *bridgetest.Peer) { p.Control(c) }
	}
	known := profile.Profile{Recipes: []profile.Recipe{{Name: "run", Steps: []profile.Step{{RTS: line.DriveOff}, {RTS: line.DriveOn}}}}}

	for name, c := range map[string]struct {
		act  func(*meter, *bridgetest.Peer)
		want []string
	}{
		"baud rate": {control(session.Control{Kind: session.KindLine, Line: "1200n81"}), []string{"10m10s"}},
		"DTR":       {control(session.Control{Kind: session.KindModem, Mask: uint64(line.DTR)}), []string{"10m10s"}},
		"break":     {control(session.Control{Kind: session.KindBreak, Millis: 1}), []string{"10m10s"}},
		"reset":     {func(m *meter, _ *bridgetest.Peer) { _ = m.Publisher.Reset(context.Background(), "meter", "run") }, []string{"10m10s"}},
		"replug":    {func(m *meter, _ *bridgetest.Peer) { _, _ = m.Publisher.Replug("meter") }, []string{"10s", "10m10s"}},
		"no change": {control(session.Control{Kind: session.KindModem, Mask: uint64(line.DTR), Bits: uint64(line.DTR)}), []string{"30s", "1m0s", "1m30s"}},
	} {
		t.Run(name, func(t *testing.T) {
			withMeter(t, replugRule, known, func(m *meter) {
				p := m.open()
				time.Sleep(10 * time.Second)
				c.act(m, p)
				m.after(10*time.Minute+time.Second, sentNothing)
				m.wasReplugged(c.want...)
			})
		})
	}
}

// TestReplugIsReportedWhenDone checks that only a successful replug produces a reset event. An event for a failed
// one would be misleading.
func TestReplugIsReportedWhenDone(t *testing.T) {
	for failure, want := range map[error]int32{nil: 1, os.ErrPermission: 0} {
		synctest.Test(t, func(t *testing.T) {
			var resets atomic.Int32
			config := publish.Config{Report: func(i incident.Incident) {
				if i.Kind == incident.Reset {
					resets.Add(1)
				}
			}}
			config.Ports.Replug = func(string, string) (bool, error) { return false, failure }
			f := bridgetest.NewFixture(t, config, bridgetest.Zwave)
			defer f.Close()
			time.Sleep(time.Minute)
			if _, err := f.Publisher.Replug("garage-zwave"); !errors.Is(err, failure) || resets.Load() != want {
				t.Errorf("%d events after %v, want %d after %v", resets.Load(), err, want, failure)
			}
		})
	}
}

// TestNoReplugOfBoardsAndPrinters checks that a device whose profile is a board or printer is never replugged,
// even if its rule sets a different kind.
func TestNoReplugOfBoardsAndPrinters(t *testing.T) {
	for _, kind := range []string{"board", "printer"} {
		rule := replugRule
		rule.Kind = "serial"
		withMeter(t, rule, profile.Profile{Kind: kind}, func(m *meter) {
			m.open()
			m.after(3*time.Minute, sentNothing)
			m.wasReplugged()
			if problems := fmt.Sprint(m.Publisher.Problems()); !strings.Contains(problems, "when_silent has no effect, since the agent never replugs a "+kind) {
				m.T.Errorf("problems = %s, want a warning that when_silent has no effect", problems)
			}
		})
	}
}
