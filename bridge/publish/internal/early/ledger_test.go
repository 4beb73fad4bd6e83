package early_test

import (
	"encoding/binary"
	"encoding/json"
	"testing"
	"time"

	"github.com/serialspan/serialspan/bridge/publish/internal/early"
	"github.com/serialspan/serialspan/bridge/session"
	"github.com/serialspan/serialspan/mesh/identity"
)

var server, laptop = identity.NodeID{1}, identity.NodeID{2}

func newLedger(from early.Saved) *early.Ledger {
	return early.NewLedger(from, func() time.Duration { return time.Hour })
}

// restart stops g, and passes its decisions through JSON to a new ledger.
func restart(t *testing.T, g *early.Ledger) *early.Ledger {
	t.Helper()
	text, err := json.Marshal(g.Close())
	if err != nil {
		t.Fatal(err)
	}

	var saved early.Saved
	if err := json.Unmarshal(text, &saved); err != nil {
		t.Fatal(err)
	}
	return newLedger(saved)
}

func want(t *testing.T, what string, got, wanted early.Verdict) {
	t.Helper()
	if got != wanted {
		t.Errorf("%s: the verdict is %d, want %d", what, got, wanted)
	}
}

func TestOnlyTheFirstDecisionCanTake(t *testing.T) {
	g := newLedger(early.Saved{})
	now := g.Ticket()
	want(t, "a first OPEN", g.Decide(server, session.ID{1}, now, true), early.Take)
	want(t, "the same again", g.Decide(server, session.ID{1}, now, true), early.Unknown)
	want(t, "the same ID from a different host", g.Decide(laptop, session.ID{1}, now, true), early.Take)
	want(t, "a repetition that overtakes", g.Decide(server, session.ID{2}, now, false), early.NeverTaken)
	want(t, "the OPEN that it has overtaken", g.Decide(server, session.ID{2}, now, true), early.NeverTaken)

	g.Close()
	want(t, "after Close", g.Decide(server, session.ID{3}, now, true), early.NeverTaken)
}

// numbered returns the ID of a host's nth session.
func numbered(n uint64) (id session.ID) {
	binary.BigEndian.PutUint64(id[:], n)
	return id
}

func TestForgottenDecisionsAreUnknown(t *testing.T) {
	const sessions = 3000
	g := newLedger(early.Saved{})
	at := func(millis uint64) session.Ticket { return session.Ticket{Process: g.Ticket().Process, Millis: millis} }
	g.Decide(server, session.ID{0xff}, at(1<<60), false) // must not spoil the later ones
	for i := range uint64(sessions) {
		want(t, "a new session", g.Decide(server, numbered(i), at(i), true), early.Take)
	}

	next := restart(t, g)
	for _, each := range []*early.Ledger{g, next} {
		for i := range uint64(sessions) {
			want(t, "a taken session", each.Decide(server, numbered(i), at(i), true), early.Unknown)
		}
		want(t, "a recent OPEN that was lost", each.Decide(server, session.ID{201}, at(sessions-10), false), early.NeverTaken)
		want(t, "an old OPEN of a quiet host", each.Decide(laptop, session.ID{202}, at(0), false), early.NeverTaken)
	}
}

// A host has opened 200 ports during an outage. Afterwards they ask one by one, while the first ones poll again.
func TestOutageCostsNoCommandOfAHostWithManyPorts(t *testing.T) {
	g := newLedger(early.Saved{})
	now := g.Ticket()
	inOutage := session.Ticket{Process: now.Process, Millis: now.Millis - 5000}

	lost := 0
	for port := range uint64(200) {
		if g.Decide(server, numbered(port), inOutage, false) != early.NeverTaken {
			lost++
		}
		for poll := range uint64(3) {
			g.Decide(server, numbered(1000+3*port+poll), now, true)
		}
	}
	if lost > 0 {
		t.Errorf("%d of 200 commands count as gaps, want none", lost)
	}
}

func TestNextProcessesRespondForAStoppedOne(t *testing.T) {
	g := newLedger(early.Saved{})
	sentAt := g.Ticket()
	g.Decide(server, session.ID{1}, sentAt, true)
	g.Decide(server, session.ID{2}, sentAt, false)
	want(t, "after a crash", newLedger(early.Saved{}).Decide(server, session.ID{3}, sentAt, true), early.Unknown)

	for range 4 {
		g = restart(t, g)
		want(t, "taken", g.Decide(server, session.ID{1}, sentAt, true), early.Unknown)
		want(t, "skipped", g.Decide(server, session.ID{2}, sentAt, true), early.NeverTaken)
		want(t, "never seen", g.Decide(server, session.ID{3}, sentAt, true), early.NeverTaken)
	}
	want(t, "five restarts later", restart(t, g).Decide(server, session.ID{3}, sentAt, true), early.Unknown)
}

// Released state files must open for ever.
func TestStoredForm(t *testing.T) {
	text := `{"processes":[{"id":7,"peers":{"` + server.String() + `":{"taken":[72057594037927936],"known_from_ms":50}}}]}`
	var saved early.Saved
	if err := json.Unmarshal([]byte(text), &saved); err != nil {
		t.Fatal(err)
	}

	g := newLedger(saved)
	want(t, "taken", g.Decide(server, session.ID{1}, session.Ticket{Process: 7, Millis: 60}, false), early.Unknown)
	want(t, "forgotten", g.Decide(server, session.ID{2}, session.Ticket{Process: 7, Millis: 49}, false), early.Unknown)
	want(t, "never seen", g.Decide(server, session.ID{2}, session.Ticket{Process: 7, Millis: 50}, false), early.NeverTaken)
}

// FuzzSaved checks that no state file makes a ledger take the frames that were meant for an earlier process.
func FuzzSaved(f *testing.F) {
	f.Add(`{"processes":[{"id":7,"peers":{"`+server.String()+`":{"taken":[1],"known_from_ms":50}}}]}`, uint32(7), uint64(60))
	f.Add(`{"processes":[null,{},{},{},{}]}`, uint32(0), uint64(0))
	f.Fuzz(func(t *testing.T, text string, process uint32, millis uint64) {
		var saved early.Saved
		if json.Unmarshal([]byte(text), &saved) != nil {
			return
		}

		g := newLedger(saved)
		verdict := g.Decide(server, session.ID{1}, session.Ticket{Process: process, Millis: millis}, true)
		if verdict == early.Take && process != g.Ticket().Process {
			t.Errorf("the frames for process %d are taken", process)
		}
		if kept := len(g.Close().Processes); kept > 4 {
			t.Errorf("%d processes are stored, want at most 4", kept)
		}
	})
}
