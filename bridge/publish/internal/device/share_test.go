package device_test

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/serialspan/serialspan/bridge/internal/bridgetest"
	"github.com/serialspan/serialspan/bridge/profile"
	"github.com/serialspan/serialspan/bridge/publish"
	"github.com/serialspan/serialspan/bridge/session"
	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/registry"
)

func busy(b profile.Busy) publish.Config {
	return publish.Config{Policy: profile.Policy{Rules: []profile.Rule{{Match: profile.Match{VID: "0658"}, Busy: b}}}}
}

func last(all []session.Control) string {
	if len(all) == 0 {
		return "nothing"
	}
	return all[len(all)-1].Text
}

// TestShare checks that every consumer of a shared device receives its output and is notified of the other users.
// Writes are never interleaved, even if the device is slow.
func TestShare(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := bridgetest.NewFixture(t, busy(profile.BusyShare), bridgetest.Zwave)
		defer f.Close()
		one, two := f.As(1), f.As(2)
		short := func(n byte) string { return identity.NodeID{n}.Short() }

		synctest.Wait()
		if have := last(one.Told(session.KindUsers)); have != short(2) {
			t.Errorf("users reported to the first consumer = %q, want %q", have, short(2))
		}
		if have := last(two.Told(session.KindUsers)); have != short(1) {
			t.Errorf("users reported to the second consumer = %q, want %q", have, short(1))
		}
		if d := f.Device("garage-zwave"); d.State != registry.StateInUse || d.User != (identity.NodeID{1}) || d.Detail != "shared by 2" {
			t.Errorf("device is %v, user %v, detail %q; want in use by node 1 and shared by 2", d.State, d.User, d.Detail)
		}

		port := f.Port(bridgetest.Zwave.Path)
		var want []string
		for i := range 20 {
			for n, p := range []*bridgetest.Peer{one, two} {
				text := fmt.Sprintf("<%d.%d %s>", n, i, strings.Repeat("x", 1000+100*i))
				want = append(want, text)
				p.Write([]byte(text))
			}
		}

		total := len(strings.Join(want, ""))
		have, err := bridgetest.ReadExactly(bridgetest.ReadFunc(port.ToDevice.Read), total)
		if err != nil {
			t.Fatal(err)
		}
		writes := strings.SplitAfter(string(have), ">")
		writes = writes[:len(writes)-1]
		slices.Sort(writes)
		slices.Sort(want)
		if !slices.Equal(writes, want) {
			t.Error("the device did not receive every write intact")
		}

		if _, err := port.FromDevice.Write([]byte("hello")); err != nil {
			t.Fatal(err)
		}
		synctest.Wait()
		if one.Got() != "hello" || two.Got() != "hello" {
			t.Errorf("the consumers got %q and %q, want hello for both", one.Got(), two.Got())
		}

		one.Control(session.Control{Kind: session.KindLine, Line: "9600n81"})
		synctest.Wait()
		if all := two.Told(session.KindFailed); len(all) != 1 || all[0].Line != "9600n81" || all[0].Text != "set by "+short(1) {
			t.Errorf("the second consumer got %+v, want one notice that the first set 9600n81", all)
		}

		one.Close()
		time.Sleep(time.Second)
		if have := last(two.Told(session.KindUsers)); have != "" {
			t.Errorf("users reported to the last consumer = %q, want none", have)
		}
		two.Close()
	})
}

// TestShareSlow checks that a consumer that stops reading does not slow down the others. Data that overflows its
// window is dropped and reported as a gap.
func TestShareSlow(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		config := busy(profile.BusyShare)
		config.Window = 8192
		f := bridgetest.NewFixture(t, config, bridgetest.Zwave)
		defer f.Close()
		slow, fast := f.As(1), f.As(2)
		slow.Deafen()

		port := f.Port(bridgetest.Zwave.Path)
		data := bridgetest.Noise(1, 100000)
		f.Running.Go(func() {
			for piece := range slices.Chunk(data, 1000) {
				_, _ = port.FromDevice.Write(piece)
				time.Sleep(time.Millisecond) // pace the output, since a real device is slower than the network
			}
		})
		time.Sleep(time.Second)
		if have := fast.Got(); have != string(data) {
			t.Errorf("the fast one got %d bytes of %d", len(have), len(data))
		}

		slow.Listen()
		synctest.Wait()
		if _, err := port.FromDevice.Write([]byte("end")); err != nil {
			t.Fatal(err)
		}
		synctest.Wait()
		have, gaps := slow.Got(), slow.Told(session.KindGap)
		if !strings.HasSuffix(have, "end") || len(gaps) != 1 || len(have)-3+int(gaps[0].Lost) != len(data) {
			t.Errorf("the slow consumer got %d bytes and gaps %+v, want the final bytes and one gap for all missing ones", len(have), gaps)
		}

		for _, s := range f.Publisher.Sessions() {
			if s.Peer == (identity.NodeID{1}) && len(gaps) == 1 && s.Lost != gaps[0].Lost {
				t.Errorf("slow session: Lost = %d, want %d", s.Lost, gaps[0].Lost)
			}
			if s.Peer == (identity.NodeID{2}) && s.Lost != 0 {
				t.Errorf("fast session: Lost = %d, want 0", s.Lost)
			}
		}

		slow.Close()
		fast.Close()
	})
}

// TestShareFair floods a slow device from several writers. Each must get an equal share and be throttled by its
// own window. A short write from another consumer waits for only a few writes, and writes are never interleaved.
func TestShareFair(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const (
			window, flooders = 16384, 3
			longest          = 4510 // upper bound on the size of a flooder's write
			drainedAtOnce    = 4096 // bytes of short writes that are sent in one turn
		)
		config := busy(profile.BusyShare)
		config.Window = window
		f := bridgetest.NewFixture(t, config, bridgetest.Zwave)
		defer f.Close()

		var sent [flooders]atomic.Int64
		for n := range flooders {
			r := f.OpenRaw(f.Consumer(byte(n+1), 0), "garage-zwave", session.TakeNormal)
			defer r.Close()
			f.Running.Go(func() {
				for i := 0; ; i++ {
					text := fmt.Sprintf("<%d %s>", n, strings.Repeat(string(rune('a'+n)), 500+i*777%4000))
					if _, err := r.Write([]byte(text)); err != nil {
						return
					}
					sent[n].Add(int64(len(text)))
				}
			})
		}

		short := f.OpenRaw(f.Consumer(9, 0), "garage-zwave", session.TakeNormal)
		defer short.Close()
		stalled := f.As(10) // writes once and never reads
		stalled.Deafen()
		stalled.Write([]byte("<s s>"))

		port := f.Port(bridgetest.Zwave.Path)
		var have []byte
		drain := func(n int) {
			buf := make([]byte, 1000)
			for range n { // 10,000 bytes a second
				time.Sleep(100 * time.Millisecond)
				n, err := port.ToDevice.Read(buf)
				if err != nil {
					t.Fatal(err)
				}
				have = append(have, buf[:n]...)
			}
		}
		took := func() (all [flooders]int) {
			for n := range flooders {
				all[n] = strings.Count(string(have), string(rune('a'+n)))
			}
			return all
		}

		drain(50) // skip the start, when one writer filled the driver's queue alone
		early := took()
		drain(200)

		for range 5 {
			if _, err := short.Write([]byte("<9 hello>")); err != nil {
				t.Fatal(err)
			}
			before := strings.Count(string(have), "hello")
			waited := 0
			for ; strings.Count(string(have), "hello") == before && waited < 100; waited++ {
				drain(1)
			}
			// The limit is the driver's 4 KiB, and one write of each of the others.
			if most := (4096 + flooders*(drainedAtOnce+longest)) / 1000; waited > most {
				t.Errorf("a short write waited for %d bytes of others", waited*1000)
			}
		}

		shares := took()
		for n, taken := range shares {
			if ahead := int(sent[n].Load()) - taken; ahead > 2*window+4096+2000 {
				t.Errorf("writer %d is %d bytes ahead of the device", n, ahead)
			}
			shares[n] -= early[n]
		}
		// The shares may differ by one turn at the start and one at the end.
		if slices.Max(shares[:])-slices.Min(shares[:]) > 2*(drainedAtOnce+longest) {
			t.Errorf("bytes per writer = %v, want roughly equal shares", shares)
		}

		writes := strings.SplitAfter(string(have), ">")
		for _, text := range writes[:len(writes)-1] {
			if strings.LastIndex(text, "<") != 0 || strings.Trim(text[3:len(text)-1], text[3:4]) != "" && text != "<9 hello>" {
				t.Errorf("a write was cut: %.20q of %d bytes", text, len(text))
			}
		}

		port.Unplug(bridgetest.ErrCut)
		stalled.Close()
	})
}

// TestShareTurn checks that a purge or close in the middle of a write unblocks the other writers.
func TestShareTurn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := bridgetest.NewFixture(t, busy(profile.BusyShare), bridgetest.Zwave)
		defer f.Close()
		one, two := f.As(1), f.As(2)
		port := f.Port(bridgetest.Zwave.Path)

		one.Write(bridgetest.Noise(1, 10000)) // more than the driver's buffer holds
		synctest.Wait()
		two.Write([]byte("after"))
		synctest.Wait()
		one.Control(session.Control{Kind: session.KindPurge, Bits: session.PurgeTransmit})

		until := func(end string) {
			t.Helper()
			var all []byte
			for !strings.HasSuffix(string(all), end) {
				time.Sleep(time.Second)
				if port.ToDevice.Len() == 0 {
					t.Fatalf("the device got %d bytes without %q", len(all), end)
				}
				buf := make([]byte, 8192)
				n, err := port.ToDevice.Read(buf)
				if err != nil {
					t.Fatal(err)
				}
				all = append(all, buf[:n]...)
			}
		}
		until("after")

		one.Write(bridgetest.Noise(1, 10000))
		synctest.Wait()
		one.Close() // close while its data is only partly delivered
		two.Write([]byte("again"))
		until("again")
		two.Close()
	})
}

// TestWait: waiting consumers get the device in the order in which they came.
func TestWait(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := bridgetest.NewFixture(t, busy(profile.BusyWait), bridgetest.Zwave)
		defer f.Close()
		holder := f.As(1)

		type answer struct {
			n   byte
			p   *bridgetest.Peer
			err error
		}
		answers := make(chan answer, 8)
		ask := func(n byte) {
			f.Running.Go(func() {
				// A real consumer also repeats the OPEN of the same session.
				open := session.Open{Device: "garage-zwave", Take: session.TakeNormal, ID: session.ID{n}}
				for {
					p, err := f.TryOwner(identity.NodeID{n}, open)
					if err != nil && errors.Is(err, session.CodeBusy) {
						time.Sleep(time.Second)
						continue
					}
					answers <- answer{n, p, err}
					return
				}
			})
		}

		ask(2)
		time.Sleep(time.Second)
		ask(3)
		time.Sleep(20 * time.Second)

		for _, want := range []byte{2, 3} {
			if d := f.Device("garage-zwave"); d.State != registry.StateInUse {
				t.Errorf("state = %v, want in use", d.State)
			}
			holder.Close()
			began := time.Now()
			a := <-answers
			if a.err != nil || a.n != want {
				t.Fatalf("next is %d, %v; want %d", a.n, a.err, want)
			}
			if took := time.Since(began); took > 1100*time.Millisecond {
				t.Errorf("waited %v after the release", took)
			}
			holder = a.p
		}

		if _, err := f.TryOwner(identity.NodeID{4}, session.Open{Device: "garage-zwave", Take: session.TakeForce}); err != nil {
			t.Errorf("forced open failed: %v", err)
		}
		if err := <-holder.Ended; !errors.Is(err, session.CodeKicked) {
			t.Error(err)
		}
	})
}
