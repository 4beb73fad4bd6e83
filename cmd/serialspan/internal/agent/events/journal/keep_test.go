package journal_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/serialspan/serialspan/bridge/use"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/agent/events/journal"
	"github.com/serialspan/serialspan/mesh/problem"
)

func hangup(device, text string) journal.Incident {
	return journal.Incident{Node: "shed", Incident: use.Incident{Kind: "hangup", Device: device, Text: text, Wrong: true}}
}

// The event that preceded a flood must not be evicted by it. A program retries every two minutes for a day, each
// time from a different port, so that its events are not merged.
func TestFloodKeepsEarlierEvent(t *testing.T) {
	h := newHost(t)
	h.boot(0)
	h.AddIncident(hangup("lock", "the cause"), h.now)
	for i := range 720 {
		h.pass(2 * time.Minute)
		h.AddIncident(hangup("lock", fmt.Sprintf("port %d was refused", 40000+i)), h.now)
		h.write()
	}

	for _, when := range []string{"before a restart", "after it"} {
		own := h.Own("lock", h.now)
		if len(own) < 490 || len(own) > 500 {
			t.Fatalf("%s: got %d events, want 490 to 500", when, len(own))
		}
		have := []string{own[0].Text, own[1].Text, own[2].Text, own[len(own)-1].Text}
		if want := "lock: the cause, lock: port 40000 was refused, lock: port 40030 was refused, lock: port 40719 was refused"; strings.Join(have, ", ") != want {
			t.Errorf("%s: the first three events and the last are %q, want %q", when, have, want)
		}
		h.start(0)
	}
}

// A program reports more Modbus problems than the journal holds. An earlier problem of the agent must stay.
func TestReportedProblemsEvictNoOthers(t *testing.T) {
	h := newHost(t)
	h.boot(0)
	h.AddProblem(journal.Problem{Code: string(problem.ConfigEmpty), Device: "lock", Text: "the cause"}, h.now)

	for i := range 600 {
		h.pass(time.Minute)
		name := fmt.Sprint("meter-", i)
		h.AddProblem(journal.Problem{Code: string(problem.ModbusAnswerLate), Object: name, Device: name, Text: "late"}, h.now)
	}

	if own := h.Own("lock", h.now); len(own) != 1 || own[0].Text != "problem: the cause" {
		t.Errorf("the events of the lock are %+v, want only its problem", own)
	}
}

// Events from untrusted users are rate-limited per user. The test sends 1000 different events about nonexistent
// devices at once.
func TestUserAddsFewEvents(t *testing.T) {
	h := newHost(t)
	h.boot(0)
	h.AddIncident(hangup("lock", "the cause"), h.now)
	send := func(user string, n int) int {
		i := hangup(fmt.Sprint("a", n), "it is made up")
		i.Reporter, i.IsUntrusted = user, true
		return len(h.AddIncident(i, h.now))
	}

	taken := 0
	for n := range 1000 {
		taken += send("user 1000", n)
	}
	if repeat, other := send("user 1000", 0), send("user 1001", 999); taken != 30 || repeat != 1 || other != 1 {
		t.Errorf("accepted %d of the flood, %d repeat and %d from another user; want 30, 1 and 1", taken, repeat, other)
	}
	if recent := h.Recent(h.now); recent[0].Device != "lock" {
		t.Errorf("status lacks the real device: %v", recent)
	}

	if h.pass(time.Minute); send("user 1000", 999) != 1 {
		t.Error("the user's events are still rejected after a minute")
	}
}
