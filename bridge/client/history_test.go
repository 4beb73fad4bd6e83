package client_test

import (
	"bytes"
	"context"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/serialspan/serialspan/bridge/capture"
	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/bridge/internal/bridgetest"
	"github.com/serialspan/serialspan/bridge/profile"
	"github.com/serialspan/serialspan/bridge/publish"
	"github.com/serialspan/serialspan/bridge/session"
)

func keeping(size int) publish.Config {
	return publish.Config{Policy: profile.Policy{Rules: []profile.Rule{{Match: profile.Match{Path: bridgetest.Zwave.Path}, Name: "furnace", History: size}}}}
}

// events reads until the replay has ended and the data contains until. It returns the data in each direction, and
// the times of the device's events.
func events(t *testing.T, m *client.Monitor, until string) (from, to []byte, at []time.Duration) {
	t.Helper()
	isLive := false
	for !isLive || !bytes.Contains(append(from, to...), []byte(until)) {
		e, err := m.Next()
		if err != nil {
			t.Fatalf("Next: %v, after %q from the device and %q to it", err, from, to)
		}
		switch e.Kind {
		case capture.FromDevice:
			from = append(from, e.Data...)
			at = append(at, e.At)
		case capture.ToDevice:
			to = append(to, e.Data...)
		case capture.Gap:
			t.Errorf("unexpected gap: %+v", e)
		case capture.Live:
			isLive = true
		}
	}
	return from, to, at
}

// OpenHistory replays timestamped data in both directions, including what the device sent before anyone opened it.
// It continues without a gap after an outage longer than the normal hold time.
func TestHistory(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := bridgetest.NewFixture(t, keeping(1e6), bridgetest.Zwave)
		defer f.Close()
		user, later := f.Consumer(1, 0), f.Consumer(2, 0)
		synctest.Wait()
		port := f.Port(bridgetest.Zwave.Path)
		say := func(text string) {
			t.Helper()
			if _, err := port.FromDevice.Write([]byte(text)); err != nil {
				t.Fatal(err)
			}
			time.Sleep(time.Second)
		}

		say("boot\n")
		r := f.OpenRaw(user, "furnace", session.TakeNormal)
		if _, err := r.Write([]byte("status\n")); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Second)
		say("warm\n")
		_ = r.Close()
		say("still warm\n")

		m, err := later.Client.OpenHistory(context.Background(), "furnace", time.Hour)
		if err != nil {
			t.Fatal(err)
		}
		defer m.Close()
		from, to, at := events(t, m, "")
		if string(from) != "boot\nwarm\nstill warm\n" || string(to) != "status\n" {
			t.Errorf("got %q from the device and %q to it, want its three lines and the status command", from, to)
		}
		if len(at) != 3 || at[0] != time.Hour-4*time.Second || at[2] != time.Hour-time.Second {
			t.Errorf("event times = %v, want three, from 59m56s to 59m59s", at)
		}

		f.Set(func() { f.Down = true })
		f.Cut()
		for i := range 120 {
			say(fmt.Sprintln("line", i))
		}
		f.Set(func() { f.Down = false })
		f.Changed()

		var want []byte
		for i := range 120 {
			want = fmt.Appendln(want, "line", i)
		}
		var have []byte
		for len(have) < len(want) {
			e, err := m.Next()
			if err != nil || e.Kind == capture.Gap {
				t.Fatalf("Next = %+v, %v after %q, want no gap or error", e, err, have)
			}
			have = append(have, e.Data...)
		}
		if !bytes.Equal(have, want) {
			t.Errorf("data after the outage = %q, want %q", have, want)
		}

		recent, err := later.Client.OpenHistory(context.Background(), "furnace", 10500*time.Millisecond)
		if err != nil {
			t.Fatal(err)
		}
		defer recent.Close()
		if from, _, _ := events(t, recent, ""); !bytes.HasPrefix(from, []byte("line 11")) || bytes.Count(from, []byte("\n")) > 10 {
			t.Errorf("history of the last 10.5 s = %q, want at most the last 10 lines", from)
		}
	})
}

// TestHistoryIsBounded: if the history is full, the oldest records are dropped first.
func TestHistoryIsBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := bridgetest.NewFixture(t, keeping(4000), bridgetest.Zwave)
		defer f.Close()
		synctest.Wait()

		for i := range 1000 {
			if _, err := fmt.Fprintf(f.Port(bridgetest.Zwave.Path).FromDevice, "%09d\n", i); err != nil {
				t.Fatal(err)
			}
			synctest.Wait()
		}

		m, err := f.Consumer(1, 0).Client.OpenHistory(context.Background(), "furnace", 0)
		if err != nil {
			t.Fatal(err)
		}
		defer m.Close()
		from, _, _ := events(t, m, "")
		if n := bytes.Count(from, []byte("\n")); n < 100 || n > 400 || !bytes.HasSuffix(from, []byte("000000999\n")) {
			t.Errorf("kept %d lines ending in %q, want 100 to 400 ending in line 999", n, from[max(0, len(from)-10):])
		}
	})
}

// If the device keeps no history, OpenHistory fails with advice on what to do.
func TestNoHistory(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := bridgetest.NewFixture(t, publish.Config{}, bridgetest.Zwave)
		defer f.Close()
		synctest.Wait()
		if _, err := f.Consumer(1, 0).Client.OpenHistory(context.Background(), "garage-zwave", 0); client.AsError(err).Code != client.Failed || client.AsError(err).Next == "" {
			t.Errorf("OpenHistory = %v, want Failed with a next step", err)
		}
	})
}
