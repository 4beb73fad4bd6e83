package device_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/serialspan/serialspan/bridge/internal/bridgetest"
	"github.com/serialspan/serialspan/bridge/line"
	"github.com/serialspan/serialspan/bridge/profile"
	"github.com/serialspan/serialspan/bridge/publish"
	"github.com/serialspan/serialspan/bridge/session"
)

// TestDrainEndsAtAStall checks that a settings change or close waits for earlier bytes while the driver makes
// progress, and stops waiting once the driver stalls.
func TestDrainEndsAtAStall(t *testing.T) {
	const wrote = 1024
	for _, test := range []struct {
		name        string
		line        string
		piece       int           // bytes that leave the driver at once
		pause       time.Duration // delay before each piece
		pieces      int
		least, most time.Duration
	}{
		{"a UART at 300 baud", "300n81", 16, 533 * time.Millisecond, 64, 34 * time.Second, 35 * time.Second},
		{"a USB adapter at 300 baud", "300n81", 256, 8533 * time.Millisecond, 4, 34 * time.Second, 35 * time.Second},
		{"flow control slows it", "115200n81/rtscts", 128, 4 * time.Second, 8, 32 * time.Second, 33 * time.Second},
		{"flow control stops it", "115200n81/rtscts", 128, 4 * time.Second, 2, 13 * time.Second, 14 * time.Second},
	} {
		for after, follow := range map[string]func(*bridgetest.Peer){
			"other settings": func(p *bridgetest.Peer) { p.Control(session.Control{Kind: session.KindLine, Line: "9600n81"}) },
			"the last close": (*bridgetest.Peer).Close,
		} {
			t.Run(test.name+", "+after, func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					rule := profile.Rule{Match: profile.Match{VID: "0658"}, CloseUnused: true}
					f := bridgetest.NewFixture(t, publish.Config{Policy: profile.Policy{Rules: []profile.Rule{rule}}}, bridgetest.Zwave)
					defer f.Close()
					peer, port := f.DialOwner(session.Open{Device: "garage-zwave", Line: test.line}), f.Port(bridgetest.Zwave.Path)
					port.Pace()
					peer.Write(bridgetest.Noise(1, wrote))

					began := time.Now()
					follow(peer)
					f.Running.Go(func() {
						for range test.pieces {
							time.Sleep(test.pause)
							_, _ = port.ToDevice.Read(make([]byte, test.piece))
						}
					})

					for _, closed := port.Queued(); closed == nil && port.Line().Baud != 9600 && time.Since(began) < time.Minute; _, closed = port.Queued() {
						time.Sleep(100 * time.Millisecond)
					}
					if took := time.Since(began); took < test.least || took > test.most {
						t.Errorf("it took effect after %v, want %v to %v", took, test.least, test.most)
					}
				})
			})
		}
	}
}

// TestDrainBesideAnotherWriter checks that a settings change on a shared device waits for earlier bytes, but not
// for those that another consumer writes later.
func TestDrainBesideAnotherWriter(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		rule := profile.Rule{Match: profile.Match{VID: "0658"}, Busy: profile.BusyShare}
		f := bridgetest.NewFixture(t, publish.Config{Policy: profile.Policy{Rules: []profile.Rule{rule}}}, bridgetest.Zwave)
		defer f.Close()
		setter, other, port := f.As(1), f.As(2), f.Port(bridgetest.Zwave.Path)
		port.Pace()

		setter.Write(make([]byte, 100))
		setter.Control(session.Control{Kind: session.KindLine, Line: "9600n81"})
		for sent := 0; sent < 120; sent += 10 {
			if synctest.Wait(); sent < 100 && port.Line().Baud == 9600 {
				t.Fatalf("the settings have changed after %d of 100 bytes", sent)
			}
			other.Write(make([]byte, 10))
			synctest.Wait()
			_, _ = port.ToDevice.Read(make([]byte, 10))
			time.Sleep(time.Second)
		}

		if port.Line().Baud != 9600 {
			t.Error("the settings wait for later bytes")
		}
	})
}

// TestBytesInTheChip times controls while the driver's buffer is empty but the chip still holds data. Even if CTS
// blocks that data forever, a program must be able to reset or reopen the stick.
func TestBytesInTheChip(t *testing.T) {
	const quick = 350 * time.Millisecond
	rts := func(on line.ModemLines) session.Control {
		return session.Control{Kind: session.KindModem, Mask: uint64(line.RTS), Bits: uint64(on)}
	}
	speed, drain := session.Control{Kind: session.KindLine, Line: "9600n81"}, session.Control{Kind: session.KindModem}

	for _, test := range []struct {
		name, line   string
		holds, pause time.Duration
		controls     []session.Control
		least, most  time.Duration
	}{
		{"a reset of a hung stick", "115200n81/rtscts", time.Hour, 0, []session.Control{rts(0), rts(line.RTS), rts(0)}, 0, quick},
		{"a later reset keeps its timing", "115200n81/rtscts", time.Hour, 50 * time.Millisecond, []session.Control{rts(0)}, 0, 10 * time.Millisecond},
		{"another speed for a hung stick", "115200n81/rtscts", time.Hour, 0, []session.Control{speed, rts(0)}, 0, quick},
		{"tcdrain", "115200n81/rtscts", 3 * time.Second, 0, []session.Control{drain}, 3 * time.Second, 3*time.Second + quick},
		{"RTS on a slow line", "300n81", 12 * time.Second, 0, []session.Control{rts(0)}, 12 * time.Second, 12*time.Second + quick},
		{"another speed on a slow line", "300n81", 12 * time.Second, 0, []session.Control{speed}, 12 * time.Second, 12*time.Second + quick},
	} {
		t.Run(test.name, func(t *testing.T) {
			withBoard(t, profile.Rule{}, func(t *testing.T, f *bridgetest.Fixture) {
				peer, port := f.DialOwner(session.Open{Device: "board", Line: test.line}), f.Port(bridgetest.Pinned.Path)
				peer.Write(make([]byte, 400))
				_, _ = port.ToDevice.Read(make([]byte, 400))
				port.HoldInChip(test.holds)
				time.Sleep(test.pause)

				began := time.Now()
				for _, c := range test.controls {
					peer.Control(c)
				}
				for peer.Unconfirmed() > 0 && time.Since(began) < time.Minute {
					time.Sleep(10 * time.Millisecond)
				}

				if took := time.Since(began); took < test.least || took > test.most {
					t.Errorf("the controls took %v, want %v to %v", took, test.least, test.most)
				}
			})
		})
	}
}

// TestSessionEndsDuringADrain ends a session while a control is waiting for the output to drain. A pending close
// must still lower DTR and RTS, and any other pending control is discarded.
func TestSessionEndsDuringADrain(t *testing.T) {
	withBoard(t, profile.Rule{}, func(t *testing.T, f *bridgetest.Fixture) {
		for round := range 32 {
			peer, port := f.DialOwner(session.Open{Device: "board"}), f.Port(bridgetest.Pinned.Path)
			_ = port.SetModem(line.ModemOutputs, line.ModemOutputs)
			port.Pace()
			peer.Write([]byte("x"))

			c, want := session.Control{Kind: session.KindModem, AtClose: true}, line.ModemLines(0)
			if round%2 == 1 {
				c, want = session.Control{Kind: session.KindModem, Mask: uint64(line.DTR)}, line.ModemOutputs
			}
			if round == 1 {
				c = session.Control{Kind: session.KindLine, Line: "9600n81"}
			}
			peer.Control(c)
			time.Sleep(time.Second)
			peer.Close()

			if on, _ := port.Modem(); on&line.ModemOutputs != want || port.Line() != line.Default() {
				t.Fatalf("after %+v the line is %v, and the outputs are %v, want %v", c, port.Line(), on&line.ModemOutputs, want)
			}
		}
	})
}
