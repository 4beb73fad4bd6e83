package use_test

import (
	"bufio"
	"fmt"
	"io"
	"testing"
	"testing/synctest"
	"time"

	"github.com/serialspan/serialspan/bridge/internal/bridgetest"
	"github.com/serialspan/serialspan/bridge/profile"
	"github.com/serialspan/serialspan/bridge/publish"
	"github.com/serialspan/serialspan/bridge/session"
	"github.com/serialspan/serialspan/bridge/use"
)

// TestZigbeeOutage checks which frames reach a Zigbee stick and its program after an outage, and which are dropped
// as stale.
func TestZigbeeOutage(t *testing.T) {
	const (
		s, ms      = time.Second, time.Millisecond
		ping, info = "\xfe\x00\x21\x01\x20", "\xfe\x00\x21\x02\x23" // ZNP frames
		ack        = "\x81\x60\x59\x7e"                             // ASH frame
	)
	type write struct {
		pause time.Duration // delay before the write
		text  string        // an empty text starts the outage
	}

	for _, test := range []struct {
		name     string
		maxStale time.Duration // the rule's max_stale
		writes   []write       // sent by both the program and the stick
		rest     time.Duration // remaining outage time after the last write
		toStick  string
		toHost   string
	}{
		{"a command within the limit", 0, []write{{}, {0, ping}}, 8 * s, ping, ping},
		{"only commands are dropped", 0, []write{{}, {0, ping}, {100 * s, info}}, 8 * s, info, ping + info},
		{"the rule's limit counts both ways", 2 * s, []write{{}, {0, ping}, {2 * s, info}}, s, info, info},
		{"the rule has no limit", -1, []write{{}, {0, ping}}, 100 * s, ping, ping},
		{"the start has arrived", 2 * s, []write{{0, ping[:2]}, {50 * ms, ""}, {0, ping[2:] + info}}, 20 * s, ping[:2], ping},
		{"the start is acknowledged", 2 * s, []write{{0, ack[:2]}, {s, ""}, {0, ack[2:3]}, {s, ack[3:]}}, 20 * s, ack[:2], ack},
		{"only the start is too old", 2 * s, []write{{}, {0, ping[:2]}, {1500 * ms, ping[2:] + info}}, s, info, info},
		{"a command right after a frame that has arrived", 2 * s, []write{{0, ack}, {ms, ""}, {0, ping}}, 20 * s, ack, ack},
		{"other bytes go by their pauses", 2 * s, []write{{}, {0, "old\n"}, {1500 * ms, "new\n"}}, s, "new\n", "new\n"},
	} {
		t.Run(test.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				const path = "/dev/ttyAMA0"
				f := bridgetest.NewFixture(t, publish.Config{Policy: profile.Policy{
					Rules:    []profile.Rule{{Match: profile.Match{Path: path}, Name: "radio", Kind: "zigbee", MaxStale: test.maxStale}},
					Profiles: []profile.Profile{{Name: "zigbee", Kind: "zigbee", MaxStaleToDevice: 9 * s, Hold: 2 * time.Minute}},
				}}, profile.Candidate{Path: path})
				defer f.Close()
				f.Kind = "zigbee"
				program, stick := f.OpenRaw(f.Consumer(1, 0), "radio", session.TakeNormal), f.Port(path)

				for _, step := range append(test.writes, write{pause: test.rest, text: "mend"}, write{s, "."}) {
					time.Sleep(step.pause)
					switch step.text {
					case "":
						f.Set(func() { f.Down = true })
						f.Cut()
					case "mend":
						f.Set(func() { f.Down = false })
						f.Changed()
					default:
						fmt.Fprint(program, step.text)
						fmt.Fprint(stick.FromDevice, step.text)
					}
					synctest.Wait()
				}

				wantUntilDot(t, "the stick", bridgetest.ReadFunc(stick.ToDevice.Read), test.toStick)
				wantUntilDot(t, "the program", program, test.toHost)
			})
		})
	}
}

func wantUntilDot(t *testing.T, who string, from io.Reader, want string) {
	t.Helper()
	have, err := bufio.NewReader(from).ReadString('.')
	if err != nil || have != want+"." {
		t.Errorf("%s has %q, want %q; %v", who, have, want+".", err)
	}
}

// A caller can give up waiting just after the session has begun. That must not start an outage.
func TestNoteUnreachable(t *testing.T) {
	for isSilent, want := range map[bool]time.Duration{true: time.Second, false: 0} {
		synctest.Test(t, func(t *testing.T) {
			f := bridgetest.NewFixture(t, publish.Config{}, bridgetest.Zwave)
			defer f.Close()
			f.Set(func() { f.Silent = isSilent })
			u := startUse(f, new(countingSink), use.NewMemory(session.TakeNormal), use.Options{})

			written := u.Clock.Now()
			time.Sleep(time.Second)
			u.NoteUnreachable(time.Second)

			if got := written.OutageAge(); got != want {
				t.Errorf("silent owner: %v; queued bytes are %v old, want %v", isSilent, got, want)
			}
		})
	}
}
