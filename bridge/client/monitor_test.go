package client_test

import (
	"bytes"
	"context"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/serialspan/serialspan/bridge/capture"
	"github.com/serialspan/serialspan/bridge/internal/bridgetest"
	"github.com/serialspan/serialspan/bridge/publish"
	"github.com/serialspan/serialspan/bridge/session"
	"github.com/serialspan/serialspan/mesh/identity"
)

// A monitor watches while another consumer uses the device. It gets the line settings and timestamped data in both
// directions, survives a broken stream, and reports a gap when the owner restarts.
func TestMonitor(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := bridgetest.NewFixture(t, publish.Config{}, bridgetest.Zwave)
		defer f.Close()
		user, watcher := f.Consumer(1, 0), f.Consumer(2, 0)
		r := f.OpenRaw(user, "garage-zwave", session.TakeNormal)
		m, err := watcher.Client.OpenMonitor(context.Background(), "garage-zwave")
		if err != nil {
			t.Fatal(err)
		}

		next := func(want capture.Event) {
			t.Helper()
			for {
				e, err := m.Next()
				if err != nil {
					t.Fatal(err)
				}
				if e.Kind == capture.Note || e.Kind == capture.Modem {
					continue
				}
				if e.Kind != want.Kind {
					t.Errorf("event kind = %v, want %v", e.Kind, want.Kind)
				}
				if !bytes.Equal(e.Data, want.Data) {
					t.Errorf("event data = %q, want %q", e.Data, want.Data)
				}
				if e.Text != want.Text {
					t.Errorf("event text = %q, want %q", e.Text, want.Text)
				}
				if e.At != want.At {
					t.Errorf("event time = %v, want %v", e.At, want.At)
				}
				return
			}
		}

		next(capture.Event{Kind: capture.Line, Text: "115200n81"})
		time.Sleep(time.Second)
		if _, err := r.Write([]byte("to")); err != nil {
			t.Fatal(err)
		}
		next(capture.Event{Kind: capture.ToDevice, Data: []byte("to"), At: time.Second})

		time.Sleep(time.Second)
		port := f.Port(bridgetest.Zwave.Path)
		if _, err := port.FromDevice.Write([]byte("fro")); err != nil {
			t.Fatal(err)
		}
		next(capture.Event{Kind: capture.FromDevice, Data: []byte("fro"), At: 2 * time.Second})

		f.Cut()
		time.Sleep(3 * time.Second)
		if _, err := port.FromDevice.Write([]byte("again")); err != nil {
			t.Fatal(err)
		}
		next(capture.Event{Kind: capture.FromDevice, Data: []byte("again"), At: 5 * time.Second})
		if s := m.Status(); s.Resumed != 1 || s.Kind != "monitor" || s.Gaps != 0 {
			t.Errorf("status = %+v, want kind monitor, one resume and no gaps", s)
		}
		if s := f.Publisher.Sessions(); len(s) != 2 {
			t.Errorf("sessions = %+v, want two", s)
		}

		_ = r.Close()
		for e := (capture.Event{}); e.Text != "in use by: nobody"; {
			if e, err = m.Next(); err != nil || e.Text == "in use by: " {
				t.Fatalf("after the last user left: Next = %+v, %v, want the note \"in use by: nobody\"", e, err)
			}
		}

		// Restarting the owner causes a gap of unknown size.
		f.Set(func() { f.Down = true })
		f.RestartOwner(publish.Config{})
		f.Set(func() { f.Down = false })
		f.Changed()
		for {
			e, err := m.Next()
			if err != nil {
				t.Fatal(err)
			}
			if e.Kind == capture.Gap {
				if !e.Unknown {
					t.Errorf("gap = %+v, want Unknown set", e)
				}
				break
			}
		}

		_ = m.Close()
		if _, err := m.Next(); err == nil {
			t.Error("Next after Close succeeded, want an error")
		}
	})
}

// A monitor that stops reading does not slow down the device's user. The data that it misses is reported as a gap.
func TestMonitorThatDoesNotRead(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := bridgetest.NewFixture(t, publish.Config{Window: 4096}, bridgetest.Zwave)
		defer f.Close()
		user, watcher := f.Consumer(1, 0), f.Consumer(2, 0)
		r := f.OpenRaw(user, "garage-zwave", session.TakeNormal)
		m, err := watcher.Client.OpenMonitor(context.Background(), "garage-zwave")
		if err != nil {
			t.Fatal(err)
		}

		port := f.Port(bridgetest.Zwave.Path)
		total := uint64(0)
		send := func() {
			t.Helper()
			total += 1000
			if _, err := port.FromDevice.Write(make([]byte, 1000)); err != nil {
				t.Fatal(err)
			}
			if _, err := bridgetest.ReadExactly(r, 1000); err != nil {
				t.Fatal(err)
			}
			time.Sleep(time.Millisecond)
		}
		for range 400 {
			send()
		}

		seen, lost := uint64(0), uint64(0)
		var mu sync.Mutex
		var reader sync.WaitGroup
		reader.Go(func() {
			for {
				e, err := m.Next()
				if err != nil {
					return
				}
				mu.Lock()
				seen += uint64(len(e.Data))
				if e.Kind == capture.Gap && e.Direction == capture.FromDevice {
					lost += e.Lost
				}
				mu.Unlock()
			}
		})

		for range 10 { // a gap is only reported along with the next event
			time.Sleep(time.Second)
			send()
		}
		time.Sleep(time.Second)
		_ = m.Close()
		reader.Wait()

		if lost == 0 || seen == 0 || seen+lost != total {
			t.Errorf("the monitor saw %d bytes and lost %d, want some of each, adding up to %d", seen, lost, total)
		}
		_ = r.Close()
	})
}

// A monitor reports a gap when its session is lost and replaced.
func TestMonitorOfLostSession(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := bridgetest.NewFixture(t, publish.Config{}, bridgetest.Zwave)
		defer f.Close()
		synctest.Wait()
		m, err := f.Consumer(1, 0).Client.OpenMonitor(context.Background(), "garage-zwave")
		if err != nil {
			t.Fatal(err)
		}
		defer m.Close()
		defer time.AfterFunc(time.Minute, func() { _ = m.Close() }).Stop()

		f.Publisher.EndPeer(identity.NodeID{1}, session.CloseError{Code: session.CodeKicked})
		for {
			e, err := m.Next()
			if err != nil {
				t.Fatalf("Next = %v, want a gap", err)
			}
			if e.Kind == capture.Gap {
				if !e.Unknown || e.Direction != capture.FromDevice {
					t.Errorf("gap = %+v, want one of unknown size from the device", e)
				}
				return
			}
		}
	})
}
