package reconnect_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/mesh/internal/reconnect"
)

var kindNames = map[reconnect.Kind]string{
	reconnect.Call: "call", reconnect.CallAgain: "recall", reconnect.Connect: "connect", reconnect.Fetch: "fetch", reconnect.CatchUp: "catchup",
}

// play runs a script on a new Machine and returns the resulting actions. A step is either a duration to wait, or
// an event with one letter per member, such as "up:ab". If Want returns true, that is logged as "open".
func play(t *testing.T, script string) string {
	var (
		m   reconnect.Machine
		now time.Duration
		log []string
	)
	events := map[string]func(identity.NodeID){
		"expect": m.Expect, "up": m.PathUp, "unlisted": m.Unlisted, "fetched": m.Fetched, "forget": m.Forget,
		"lost":     func(id identity.NodeID) { m.PathLost(id, reconnect.Unused) },
		"held":     func(id identity.NodeID) { m.PathLost(id, reconnect.Held) },
		"compared": func(id identity.NodeID) { m.Compared(now, id) },
		"want": func(id identity.NodeID) {
			if m.Want(id) {
				log = append(log, fmt.Sprintf("open:%c", id[0]))
			}
		},
	}

	for step := range strings.FieldsSeq(script) {
		if event, members, isEvent := strings.Cut(step, ":"); isEvent {
			for _, letter := range []byte(members) {
				events[event](identity.NodeID{letter})
			}
			continue
		}

		wait, err := time.ParseDuration(step)
		if err != nil {
			t.Fatal(err)
		}
		for end := now + wait; now < end; now += reconnect.TickInterval {
			actions, _ := m.Tick(now, 100)
			for _, a := range actions {
				log = append(log, fmt.Sprintf("%s:%c", kindNames[a.Kind], a.Member[0]))
			}
		}
	}
	return strings.Join(log, " ")
}

// Each row is a sequence of events after a hub's start, and the actions that must follow, in order.
func TestOrderOfReconnections(t *testing.T) {
	for _, row := range []struct{ name, script, want string }{
		{"a whole return", "expect:a 1s up:a 1s compared:a 1s", "call:a connect:a catchup:a"},
		{"a new member does not wait", "up:a want:a 1s", "open:a"},
		{"a dead member gets three calls", "expect:a 1m", "call:a recall:a recall:a"},
		{"a forgotten member gets none", "expect:a forget:a 1m", ""},
		{"a member that has returned gets none", "expect:a up:a 1m", "connect:a"},
		{"no turn without a path", "held:a want:a 1m", ""},
		{"turns are spread out", "lost:abc up:abc 100ms", "connect:a connect:b"},
		{"but not on a calm link", "61s lost:abc up:abc 1ms", "connect:a connect:b connect:c"},
		{"held, then wanted, then the rest", "lost:ab held:c want:b up:abc 1s", "connect:c connect:b connect:a"},
		{"two connections precede the calls", "expect:abcd up:abc 1s", "connect:a connect:b call:d connect:c"},
		{"so do held sessions", "expect:d held:abc up:abc 1s", "connect:a connect:b connect:c call:d"},
		{"a new session waits for the secrets", "lost:a up:a 1s want:a compared:a want:a", "connect:a open:a"},
		{"a held session waits only for its turn", "held:a up:a want:a 1s want:a", "connect:a open:a"},
		{"a waiting dial is not a held session", "lost:ab want:a up:b held:b up:ab 1s", "connect:a connect:b"},
		{"a lost turn is repeated", "lost:a up:a 1s lost:a compared:a 1s up:a 1s", "connect:a connect:a"},
		{"catch-ups come last", "lost:abc up:a 1s compared:a up:bc 1s", "connect:a connect:b connect:c catchup:a"},
		{"one fetch at a time", "lost:ab up:ab 1s unlisted:ab compared:ab 900ms", "connect:a connect:b fetch:a"},
		{"then the next", "lost:ab up:ab 1s unlisted:ab compared:ab 1ms fetched:a 1ms", "connect:a connect:b fetch:a fetch:b catchup:a"},
		{"a stuck fetch blocks nobody", "lost:ab up:ab 1s unlisted:ab compared:ab 2s", "connect:a connect:b fetch:a fetch:b catchup:a"},
	} {
		if got := play(t, row.script); got != row.want {
			t.Errorf("%s: got %q, want %q", row.name, got, row.want)
		}
	}
}

// Flooded messages use up the whole rate limit for six seconds. A connected member must still catch up, and the
// flooded bytes must stay within the limit.
func TestFloodsDoNotStarveCatchUps(t *testing.T) {
	var m reconnect.Machine
	id, flooded := identity.NodeID{1}, 0
	m.PathLost(id, reconnect.Unused)
	m.PathUp(id)
	for now := time.Duration(0); now < 6*time.Second; now += reconnect.TickInterval {
		for m.TryFlood(now, 1000) {
			flooded += 1000
		}
		m.Tick(now, 100)
		m.Compared(now, id)
	}

	if stage := m.Stage(id); stage != reconnect.Current {
		t.Errorf("the member's stage is %v, want Current", stage)
	}
	if flooded < 200e3 || flooded > 300e3 {
		t.Errorf("%d bytes were flooded, want 200 to 300 kB", flooded)
	}
}
