package journal_test

import (
	"bytes"
	"encoding/hex"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/bridge/use"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/agent/events/journal"
	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/registry"
)

// host simulates a host whose agent restarts. It keeps the stored journal records between runs.
type host struct {
	*journal.Journal
	t       testing.TB
	id      identity.NodeID
	now     time.Time // the actual time, which the host's clock may not show
	booted  time.Time
	records [][]byte
}

func newHost(t testing.TB) *host {
	return &host{t: t, id: identity.NodeID{1}, now: time.Date(2026, 3, 1, 0, 0, 0, 0, time.UTC)}
}

const tenYears = 10 * 365 * 24 * time.Hour

// boot simulates a reboot and starts the agent. off is the error of the host's clock, and skews are the clock
// offsets of the other members.
func (h *host) boot(off time.Duration, skews ...time.Duration) {
	h.booted = h.now
	h.start(off, skews...)
}

func (h *host) start(off time.Duration, skews ...time.Duration) {
	h.Journal = journal.New(journal.Host{ID: h.id, Name: "shed", Boot: fmt.Sprint(h.booted.Unix()), Uptime: h.now.Sub(h.booted)}, h.now)
	for _, r := range h.records {
		if err := h.Restore(r); err != nil {
			h.t.Errorf("restore %x: %v", r, err)
		}
	}
	h.Start()
	h.SetClock(h.now.Add(off).UnixMilli(), skews, h.now)
	h.write()
}

func (h *host) write()               { h.records = append(h.records, h.NewRecords(h.now)...) }
func (h *host) pass(d time.Duration) { h.now = h.now.Add(d) }

func (h *host) outage(lasted time.Duration) {
	h.AddIncident(journal.Incident{Node: "shed", Incident: use.Incident{Kind: "outage", Device: "lock", Text: "{program} waited {time} for {count} bytes", Lasted: lasted, Count: 2}}, h.now)
	h.write()
}

// when returns the age of the last event of a kind: "1h0m0s", "1h0m0s to 2h0m0s" or "1h0m0s or more".
func (h *host) when(kind client.EventKind) string {
	for _, e := range slices.Backward(h.Events(0, h.now)) {
		switch ago := time.Duration(e.Ago); {
		case e.Kind != kind:
		case e.Undated:
			return fmt.Sprint(ago, " or more")
		case e.Within > 0:
			return fmt.Sprint(ago, " to ", ago+time.Duration(e.Within))
		default:
			return ago.String()
		}
	}
	return "never"
}

// TestAgeAfterRestart checks how events are dated after restarts with various clock errors. An outage occurs one
// hour after the first start, and the second start follows two hours later.
func TestAgeAfterRestart(t *testing.T) {
	for _, test := range []struct {
		name          string
		first, second func(h *host)
		outage, crash string
		text          string
	}{
		{"crash with a clock in 2016", func(h *host) { h.boot(-tenYears) }, func(h *host) { h.start(-tenYears) }, "2h0m0s", "0s to 2h0m0s", "crashed or was killed"},
		{"crash, and the clock was stepped", func(h *host) { h.boot(0) }, func(h *host) { h.start(time.Hour) }, "2h0m0s", "0s to 2h0m0s", "crashed or was killed"},
		{"power cut", func(h *host) { h.boot(0) }, func(h *host) { h.boot(0) }, "2h0m0s", "0s to 2h0m0s", "lost power"},
		{"power cut, and no clock is set", func(h *host) { h.boot(-tenYears) }, func(h *host) { h.boot(-tenYears - 3*time.Hour) }, "0s or more", "0s or more", "lost power"},
		{"power cut, and members know the time", func(h *host) { h.boot(-tenYears, 0, tenYears) }, func(h *host) { h.boot(-tenYears-3*time.Hour, tenYears+3*time.Hour) }, "2h0m0s", "0s to 2h0m0s", "lost power"},
		{"power cut, and the clock is set later", func(h *host) { h.boot(0) }, func(h *host) { h.boot(-tenYears); h.SetClock(h.now.UnixMilli(), nil, h.now) }, "2h0m0s", "0s to 2h0m0s", "lost power"},
		{"power cut, and the clock went back", func(h *host) { h.boot(0) }, func(h *host) { h.boot(-24 * time.Hour) }, "0s or more", "0s or more", "lost power"},
		{"a boot without a clock between two others", func(h *host) { h.boot(0); h.pass(time.Hour); h.boot(-tenYears) }, func(h *host) { h.boot(0) }, "0s to 3h0m0s", "0s to 3h0m0s", "lost power"},
		{"stop", func(h *host) { h.boot(0) }, func(h *host) { h.Stop(nil, h.now); h.write(); h.boot(0) }, "2h0m0s", "never", "was stopped"},
		{"copied disk", func(h *host) { h.boot(0) }, func(h *host) { h.id[0]++; h.boot(0); h.Stop(nil, h.now); h.write(); h.start(0) }, "never", "never", "started"},
	} {
		h := newHost(t)
		test.first(h)
		h.pass(time.Hour)
		h.outage(time.Second)
		h.pass(2 * time.Hour)
		test.second(h)

		if outage, crash := h.when(client.EventOutage), h.when(client.EventCrashed); outage != test.outage || crash != test.crash {
			t.Errorf("%s: the outage was %s ago, the crash %s; want %s and %s", test.name, outage, crash, test.outage, test.crash)
		}
		if all := fmt.Sprint(h.Events(0, h.now)); !strings.Contains(all, test.text) {
			t.Errorf("%s: %s lacks %q", test.name, all, test.text)
		}
	}
}

func TestRepeatsAreStoredOnce(t *testing.T) {
	h := newHost(t)
	h.boot(0)
	for _, lasted := range []time.Duration{3 * time.Second, 1500 * time.Millisecond, 12 * time.Second} {
		h.pass(30 * time.Second)
		h.outage(lasted)
	}

	for _, records := range [][][]byte{h.records, h.AllRecords(h.now)} {
		h.records = records
		h.start(0)
		own := h.Own("lock", h.now)
		if len(own) != 1 {
			t.Errorf("the events are %+v, want one", own)
			continue
		}
		if want := "lock: a program waited 1.5 s to 12 s for 6 bytes"; own[0].Text != want {
			t.Errorf("the text is %q, want %q", own[0].Text, want)
		}
		if own[0].Times != 3 || time.Duration(own[0].Over) != time.Minute {
			t.Errorf("the event occurred %d times over %v, want 3 times over 1m", own[0].Times, time.Duration(own[0].Over))
		}
	}
}

func TestDay(t *testing.T) {
	h := newHost(t)
	h.boot(0)
	be := func(state registry.State, minutes int) {
		d := device("shed", 1, "lock")
		d.Device.State = state
		for range minutes {
			h.Update(journal.View{Devices: []registry.Status{d}}, h.now)
			h.pass(time.Minute)
		}
	}

	be(registry.StateAvailable, 30*60)
	be(registry.StateInUse, 14)
	h.outage(5 * time.Minute)
	be(registry.StateInUse, 6)
	be(registry.StateAway, 1)
	be(registry.StateInUse, 9)
	h.write()
	be(registry.StateInUse, 10) // not written before the power cut
	h.pass(10 * time.Minute)
	h.boot(0)
	be(registry.StateAvailable, 6)

	own := h.Day("lock", "shed", h.now)
	if want := strings.Repeat("-", 276) + "uoouau????--"; own.States != want {
		t.Errorf("wrong states for the day:\ngot  %s\nwant %s", own.States, want)
	}

	merged := journal.MergeDays(client.Day{States: "aaoo?u"}, &client.Day{States: "?uua-<"})
	if merged.States != "aaoa-u" {
		t.Errorf("merged states are %s, want aaoa-u", merged.States)
	}
}

// A journal full of maximum-length texts must fit into its 512 KiB file, with room left for appending.
func TestStoredSizeIsBounded(t *testing.T) {
	h := newHost(t)
	h.boot(0)
	var view journal.View
	for i := range 200 {
		view.Devices = append(view.Devices, device("shed", 1, fmt.Sprint("device-", i)))
		view.Devices[i].Device.Hardware = registry.Hardware{}
	}
	for i := range 600 {
		h.pass(5 * time.Minute)
		if i%100 == 0 {
			h.Update(view, h.now)
		}
		h.AddIncident(journal.Incident{Incident: use.Incident{Kind: "gap", Device: fmt.Sprint(i), Text: strings.Repeat("x", 9000)}}, h.now)
	}
	if size := len(bytes.Join(h.AllRecords(h.now), make([]byte, 10))); size > 400<<10 {
		t.Errorf("the records take %d bytes, want at most 400 KiB", size)
	}
}

// storedV1 holds version 1 records for a run with one outage and a day's device states. Every later release must
// be able to read them.
const storedV1 = `
a101a50101025001000000000000000000000000000000036a31373732333233323030051b0000019ca6b1dc00061b0000000df8475800
a102aa01010201030104000500060107656167656e740867737461727465640964736865640b7819746865206167656e74206f6e20736865642073746172746564
a102ae010202020301041b0000000df8475800051b0000000df84758000601076b646576696365206c6f636b08666f75746167650964736865640a646c6f636b0b782f6c6f636b3a20612070726f6772616d20776169746564207b74696d657d20666f72207b636f756e747d2062797465730d1ab2d05e000e1ab2d05e000f02
a103a5010102646c6f636b036473686564040005416f`

func TestStoredRecordsStayReadable(t *testing.T) {
	h := newHost(t)
	for record := range strings.FieldsSeq(storedV1) {
		data, _ := hex.DecodeString(record)
		h.records = append(h.records, data)
	}
	h.pass(time.Hour)
	h.boot(0)

	own := h.Own("lock", h.now)
	if want := "lock: a program waited 3 s for 2 bytes"; len(own) != 1 || own[0].Text != want {
		t.Errorf("the events are %+v, want only %q", own, want)
	}
	if age := h.when(client.EventOutage); age != "59m0s" {
		t.Errorf("the age of the outage is %s, want 59m0s", age)
	}
	if states := strings.Trim(h.Day("lock", "shed", h.now).States, "?"); states != "o" {
		t.Errorf("the known states of the day are %q, want one outage", states)
	}
}

// FuzzRestore restores a journal from arbitrary records, separated by the bytes ff 0a ff. The resulting events
// must be in order.
func FuzzRestore(f *testing.F) {
	seed, _ := hex.DecodeString(strings.Join(strings.Fields(storedV1), "ff0aff"))
	f.Add(seed)
	f.Fuzz(func(t *testing.T, file []byte) {
		h := newHost(t)
		j := journal.New(journal.Host{ID: h.id, Name: "shed"}, h.now)
		for record := range bytes.SplitSeq(file, []byte("\xff\n\xff")) {
			_ = j.Restore(record)
		}
		j.Start()
		j.SetClock(h.now.UnixMilli(), nil, h.now)

		events := j.Events(0, h.now)
		for i, e := range events {
			if e.Ago < 0 || e.Within < 0 {
				t.Fatalf("event %d has a negative age or uncertainty: %+v", i, events)
			}
			if i > 0 && (e.Ago > events[i-1].Ago || e.Number <= events[i-1].Number) {
				t.Fatalf("event %d is out of order: %+v", i, events)
			}
		}

		j.Day("lock", "shed", h.now)
		j.Recent(h.now)
		h.records = j.AllRecords(h.now)
		h.boot(0) // fails if a record cannot be restored
	})
}
