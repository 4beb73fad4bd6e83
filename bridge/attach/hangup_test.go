package attach_test

import (
	"errors"
	"io"
	"net"
	"os"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/serialspan/serialspan/bridge/attach"
	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/bridge/internal/bridgetest"
	"github.com/serialspan/serialspan/bridge/line"
	"github.com/serialspan/serialspan/bridge/profile"
	"github.com/serialspan/serialspan/bridge/publish"
	"github.com/serialspan/serialspan/bridge/session"
	"github.com/serialspan/serialspan/bridge/use"
	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/tests/wait"
)

func tcpPortWith(hangup client.Hangup) client.AttachmentSpec {
	spec := anyTCPPort
	spec.Hangup = hangup
	return spec
}

func (b *virtualFixture) status() use.Status { return b.attacher.Statuses()[0] }

// connectForLong connects a client without a deadline, and gives it time to get the device.
func (b *virtualFixture) connectForLong() net.Conn {
	conn := b.connect()
	_ = conn.SetDeadline(time.Time{})
	time.Sleep(time.Second)
	return conn
}

// isHungUp drains conn and reports whether the agent has closed it.
func isHungUp(conn net.Conn) bool {
	_ = conn.SetReadDeadline(time.Now().Add(time.Millisecond))
	defer conn.SetReadDeadline(time.Time{})
	_, err := io.Copy(io.Discard, conn)
	return !errors.Is(err, os.ErrDeadlineExceeded)
}

// wantFlow checks that data flows in both directions, and that the device receives nothing extra.
func (b *virtualFixture) wantFlow(conn net.Conn) {
	b.t.Helper()
	_, _ = conn.Write([]byte("down"))
	time.Sleep(time.Second)
	if got := b.atDevice(); got != "down" {
		b.t.Fatalf("the device got %.40q, want down", got)
	}
	_, _ = b.stick.Write([]byte("up"))
	_ = conn.SetReadDeadline(time.Now().Add(time.Second))
	if got, err := bridgetest.ReadExactly(conn, 2); string(got) != "up" {
		b.t.Errorf("the program got %q and %v, want up", got, err)
	}
}

func labOwner(rule profile.Rule) publish.Config {
	rule.Match, rule.Name = profile.Match{VID: bridgetest.Pinned.Hardware.VID}, "lab"
	return publish.Config{Policy: profile.Policy{Rules: []profile.Rule{rule}}}
}

func TestHangupValues(t *testing.T) {
	outage := func(length time.Duration) func(*virtualFixture) {
		return func(b *virtualFixture) {
			b.beginOutage()
			time.Sleep(length)
			b.endOutage()
		}
	}

	replug := func(length time.Duration) func(*virtualFixture) {
		return func(b *virtualFixture) {
			b.bridge.Unplug()
			time.Sleep(length)
			b.bridge.Plug(bridgetest.Pinned)
		}
	}

	restart := func(length time.Duration) func(*virtualFixture) {
		return func(b *virtualFixture) {
			b.bridge.Set(func() { b.bridge.Down = true })
			b.bridge.RestartOwner(labOwner(profile.Rule{}))
			time.Sleep(length)
			b.bridge.Set(func() { b.bridge.Down = false })
		}
	}

	powerCut := func(b *virtualFixture) {
		b.beginOutage()
		time.Sleep(11 * time.Second)
		b.bridge.Set(func() { b.bridge.Down = true })
		b.bridge.Cut()
		b.bridge.RestartOwner(labOwner(profile.Rule{}))
		b.bridge.Set(func() { b.bridge.Down = false })
		b.endOutage()
	}

	restartWithoutClose := func(b *virtualFixture) {
		time.Sleep(8 * time.Second) // the next PING is due in a second
		b.bridge.Set(func() { b.bridge.Down = true })
		b.bridge.Cut()
		restart(3 * time.Second)(b)
	}

	remove := func(b *virtualFixture) {
		b.bridge.Publisher.EndPeer(identity.NodeID{1}, session.CloseError{Code: session.CodeRemoved})
	}

	deny := func(b *virtualFixture) {
		b.beginOutage()
		time.Sleep(time.Minute)
		b.bridge.Update(labOwner(profile.Rule{Allow: []identity.NodeID{{9}}}).Policy)
		b.endOutage()
	}

	for _, c := range []struct {
		fault   string
		happen  func(*virtualFixture)
		hangsUp string // the hangup settings under which the program is hung up
	}{
		{"an outage of 8 s", outage(8 * time.Second), ""},
		{"an outage of 10 minutes", outage(10 * time.Minute), "outage replug"},
		{"a replug", replug(3 * time.Second), "replug"},
		{"a replug after a minute", replug(time.Minute), "outage replug"},
		{"a restart of the owner", restart(2 * time.Second), ""},
		{"a restart whose CLOSE is lost", restartWithoutClose, ""},
		{"a quick reboot of the owner", restart(11 * time.Second), "replug"},
		{"a power cut of 11 s", powerCut, "replug"},
		{"a slow reboot of the owner", restart(time.Minute), "outage replug"},
		{"a removal", remove, "outage replug never"},
		{"denied access", deny, "outage replug never"},
	} {
		for _, value := range []client.Hangup{"outage", client.HangupReplug, client.HangupNever} {
			t.Run(c.fault+" with "+string(value), func(t *testing.T) {
				onVirtualFixture(t, tcpPortWith(value), func(t *testing.T, b *virtualFixture) {
					program := b.connectForLong()
					defer program.Close()

					c.happen(b)
					time.Sleep(10 * time.Second)

					want := strings.Contains(c.hangsUp, string(value))
					if got := isHungUp(program); got != want {
						t.Fatalf("hung up: %v, want %v", got, want)
					}
					if !want {
						b.wantFlow(program)
					}
				})
			})
		}
	}
}

func TestReplugHangsUpOnce(t *testing.T) {
	onVirtualFixture(t, tcpPortWith(client.HangupReplug), func(t *testing.T, b *virtualFixture) {
		first := b.connectForLong()
		b.bridge.Unplug()
		time.Sleep(3 * time.Second)
		if isHungUp(first) {
			t.Fatal("the program was hung up before the device was back")
		}
		b.bridge.Plug(bridgetest.Pinned)
		time.Sleep(5 * time.Second)
		second := b.connectForLong()
		defer second.Close()
		time.Sleep(time.Minute)
		b.wantFlow(second)
	})
}

// With hangup "never", a program writes a numbered command every second during outages of various lengths. Each
// command must either arrive in time or be counted as lost.
func TestNeverDeliversNoLateCommand(t *testing.T) {
	// A consumer notices the outage 2 s after its first write, and then the hold time begins.
	const latest = session.UnackedDeadAfter + session.DefaultHold
	for _, startsInOutage := range []bool{false, true} {
		for length := 5; length <= 50; length += 5 {
			onVirtualFixture(t, tcpPortWith(client.HangupNever), func(t *testing.T, b *virtualFixture) {
				if startsInOutage {
					b.beginOutage()
				}
				program := b.connectForLong()
				defer program.Close()
				b.beginOutage()

				const seconds = 60
				var got []byte
				for second := range byte(seconds) {
					if int(second) == length {
						b.endOutage()
					}
					_, _ = program.Write([]byte{second})
					time.Sleep(time.Second)
					for _, command := range []byte(b.atDevice()) {
						if age := time.Duration(second-command) * time.Second; age > latest {
							t.Errorf("outage of %d s: a command arrived %v late, want at most %v", length, age, latest)
						}
						got = append(got, command)
					}
				}

				lost := int(b.status().Lost)
				if len(got)+lost != seconds || !slices.IsSorted(got) || got[len(got)-1] != seconds-1 {
					t.Errorf("outage of %d s: the device got %v and %d count as lost, want each of %d commands once", length, got, lost, seconds)
				}
				if length <= 10 && lost > 0 {
					t.Errorf("outage of %d s: %d commands were lost within the hold time", length, lost)
				}
			})
		}
	}
}

func TestNeverDoesNotBlockAfterHold(t *testing.T) {
	onVirtualFixture(t, tcpPortWith(client.HangupNever), func(t *testing.T, b *virtualFixture) {
		program := b.connectForLong()
		defer program.Close()

		b.beginOutage()
		const size = 8 * session.DefaultWindow
		_ = program.SetWriteDeadline(time.Now().Add(20 * time.Second))
		if n, err := program.Write(make([]byte, size)); err != nil {
			t.Fatalf("wrote %d of %d bytes: %v", n, size, err)
		}
		_ = program.SetWriteDeadline(time.Time{})

		synctest.Wait()
		s := b.status()
		if s.State != use.Waiting || s.Err == nil {
			t.Errorf("state = %v with error %v, want waiting with a cause", s.State, s.Err)
		}
		if s.Lost != size {
			t.Errorf("lost %d bytes, want %d", s.Lost, size)
		}
		if s.Gaps != 2 {
			t.Errorf("got %d gaps, want 2: one for the queued data and one for later writes", s.Gaps)
		}

		b.endOutage()
		time.Sleep(5 * time.Second)
		b.wantFlow(program)
	})
}

func TestNeverDoesNotTakeBusyDevice(t *testing.T) {
	onVirtualFixture(t, tcpPortWith(client.HangupNever), func(t *testing.T, b *virtualFixture) {
		program := b.connectForLong()
		defer program.Close()
		b.beginOutage()
		time.Sleep(time.Minute)
		b.endOutage()
		other := b.bridge.DialOwner(session.Open{Device: "lab", ID: session.ID{2}})
		time.Sleep(10 * time.Minute)
		if s := b.status(); !errors.Is(s.Err, session.CodeBusy) {
			t.Fatalf("the status is %+v, want a wait for the other program", s)
		}
		if n := strings.Count(b.bridge.Logs(), "level=INFO"); n > 30 {
			t.Errorf("logged %d lines while waiting, want at most 30", n)
		}
		other.Close()
		time.Sleep(5 * time.Second)
		b.wantFlow(program)
	})
}

func TestLongWaitEndsWithItsProgram(t *testing.T) {
	onVirtualFixture(t, tcpPortWith(client.HangupNever), func(t *testing.T, b *virtualFixture) {
		program := b.connectForLong()
		b.beginOutage()
		time.Sleep(time.Minute)
		_, _ = program.Write([]byte("late"))
		_ = program.Close()
		time.Sleep(5 * time.Second)
		b.endOutage()
		time.Sleep(5 * time.Second)
		if s, sessions := b.status(), b.bridge.Publisher.Sessions(); s.State != use.Ready || len(sessions) > 0 || b.atDevice() != "" {
			t.Errorf("the status is %+v and the owner has %+v, want an unused device", s, sessions)
		}
	})
}

// Several scripts each write a command and close during an outage. Their hold times must run concurrently, or the
// last command would arrive minutes late.
func TestQueuedClientsShareOneHoldTime(t *testing.T) {
	const (
		pause  = 2 * time.Second
		latest = session.DefaultHold + time.Second // one second of slack for the test itself
	)
	rfc2217 := client.AttachmentSpec{Device: "lab", RFC2217: "127.0.0.1:0", Hangup: client.HangupNever}
	for _, spec := range []client.AttachmentSpec{tcpPortWith(client.HangupNever), rfc2217} {
		for _, scripts := range []int{5, 12, 22, 35} {
			onVirtualFixture(t, spec, func(t *testing.T, b *virtualFixture) {
				b.beginOutage()
				for i := range scripts {
					script := b.connect()
					_, _ = script.Write([]byte{'A' + byte(i)})
					_ = script.Close()
					time.Sleep(pause)
				}

				b.endOutage()
				time.Sleep(time.Minute)

				got := b.atDevice()
				if got == "" {
					t.Fatalf("%s, %d scripts: the device got nothing, want at least the last command", spec.Kind(), scripts)
				}
				if age := time.Duration(scripts-int(got[0]-'A')) * pause; age > latest {
					t.Errorf("%s, %d scripts: the device got %q, which began %v late, want at most %v", spec.Kind(), scripts, got, age, latest)
				}
			})
		}
	}
}

// With hangup "never", an RFC 2217 client changes its settings during a long outage. Afterwards the device gets
// the final settings, but none of the data, pulses or breaks from the outage.
func TestNeverRestoresSettings(t *testing.T) {
	const (
		negotiate = "\xff\xfb\x2c"
		baud115k  = "\xff\xfa\x2c\x01\x00\x01\xc2\x00\xff\xf0"
		dtrOn     = "\xff\xfa\x2c\x05\x08\xff\xf0"
		dtrOff    = "\xff\xfa\x2c\x05\x09\xff\xf0"
		purge     = "\xff\xfa\x2c\x0c\x03\xff\xf0"
		sendBreak = "\xff\xf3"
	)
	rule := profile.Rule{Line: line.Settings{Baud: 9600, DataBits: 8}}
	spec := client.AttachmentSpec{Device: "lab", RFC2217: "127.0.0.1:0", Hangup: client.HangupNever}
	for _, startsInOutage := range []bool{false, true} {
		onVirtualFixtureWith(t, rule, spec, func(t *testing.T, b *virtualFixture) {
			if startsInOutage {
				b.beginOutage()
			}
			program := b.connectForLong()
			defer program.Close()
			go func() { _, _ = io.Copy(io.Discard, program) }()
			_, _ = program.Write([]byte(negotiate + "early"))
			b.atDevice()

			b.beginOutage()
			time.Sleep(time.Minute)
			for range 2 * session.MaxControls {
				_, _ = program.Write([]byte(dtrOff + sendBreak + "late" + purge + dtrOn))
			}
			_, _ = program.Write([]byte(baud115k))
			time.Sleep(time.Second)

			b.endOutage()
			time.Sleep(5 * time.Second)
			_, _ = program.Write([]byte("next"))
			time.Sleep(time.Second)

			port := virtualStick{b.bridge}.port()
			on, _ := port.Modem()
			if got := b.atDevice(); got != "next" || port.Line().Baud != 115200 || on&line.ModemOutputs != line.DTR {
				t.Errorf("the device got %.40q at %v with %v, want next at 115200 with only DTR", got, port.Line(), on)
			}
			if happened := port.Happened(); len(happened) > 3 || strings.Contains(strings.Join(happened, " "), "break") {
				t.Errorf("the port saw %.200q, want no pulse or break from the wait", happened)
			}
		})
	}
}

func TestSuggestedHangup(t *testing.T) {
	onVirtualFixture(t, tcpPortWith(client.HangupOutage), func(t *testing.T, b *virtualFixture) {
		want := func(when string, want use.Hangup) {
			t.Helper()
			time.Sleep(5 * time.Second)
			if got := b.status().SuggestedHangup; got != want {
				t.Errorf("%s: got %v, want %v", when, got, want)
			}
		}
		replug := func() {
			b.bridge.Unplug()
			time.Sleep(3 * time.Second)
			b.bridge.Plug(bridgetest.Pinned)
		}

		program := b.connectForLong()
		replug()
		want("after a replug of a device that never sent anything", use.HangupOutage)
		_, _ = b.stick.Write([]byte("report"))
		time.Sleep(time.Second)
		replug()
		want("after a replug of a device that had sent data", use.HangupReplug)
		_, _ = b.stick.Write([]byte("report"))
		want("after new data", use.HangupOutage)

		b.beginOutage()
		time.Sleep(time.Minute)
		b.endOutage()
		want("after a hang-up", use.HangupNever)
		_ = program.Close()
		_ = b.connectForLong().Close()
		want("after a reopen", use.HangupOutage)
	})
}

// A PTY with hangup "never" is still waiting after its hold time when the agent restarts. The new agent must not
// take the device from another client, or deliver data written during the wait.
func TestLongWaitOfPTYSurvivesRestart(t *testing.T) {
	for name, restart := range map[string]func(*restartFixture){
		"restart": (*restartFixture).restart,
		"crash":   func(r *restartFixture) { r.crash(same) },
	} {
		t.Run(name, func(t *testing.T) {
			r := newRestartFixture(t)
			r.spec.Hangup = client.HangupNever
			r.hold = 100 * time.Millisecond
			r.reach(false)
			r.restart()

			app := r.open()
			setBaud(t, app, 19200)
			mustWrite(t, app, []byte("queued"))
			wait.Until(t, "the hold time expires", func() bool { return r.status().Lost == 6 })
			wait.Until(t, "the agent has recorded that", func() bool { return attach.IsLongWaitRecorded(r.files.memory()) })
			holder, err := r.client.OpenPort(t.Context(), "lab", client.PortOptions{})
			if err != nil {
				t.Fatal(err)
			}
			defer holder.Close()

			r.hold = longHold
			restart(r)
			r.reach(true)
			wait.Until(t, "the owner refuses", func() bool { return errors.Is(r.status().Err, session.CodeBusy) })
			lost := r.status().Lost
			mustWrite(t, app, []byte("late"))
			wait.Until(t, "the write is discarded", func() bool { return r.status().Lost == lost+4 })

			r.attacher.Take(r.status().ID)
			r.becomes(use.Connected)
			mustWrite(t, app, []byte("next"))
			wantRead(t, r.stick, []byte("next"))
			r.wantBaud(19200)
		})
	}
}
