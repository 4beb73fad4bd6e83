package cable

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/serialspan/serialspan/tests/internal/cable"
	"github.com/serialspan/serialspan/tests/internal/lab"
	"github.com/serialspan/serialspan/tests/seeds"
)

// These tests compare each way of accessing a device with a local port. docs/reference/cable.md lists the allowed
// differences. A history is a sequence of test steps; see package cable.

const (
	// cableSeeds is the number of random histories per access method. A soak run uses cableSoakSeeds instead.
	cableSeeds, cableSoakSeeds = 8, 104
	// cableAtOnce is the number of histories that run concurrently. They are mostly idle.
	cableAtOnce = 8
)

// cableFixedHistories are the fixed histories. Together they cover every row of the table in docs/reference/cable.md.
var cableFixedHistories = map[string]string{
	"order": "open; write a; set 19200n82, write b; write c, drain, set 300n81; write d; flush, set 1200n81, write e; " +
		"flush, write f, drain, set 9600n81; write g; write h, set 19200n81, write i; write j, drain, flush, write k; exit",
	"speeds": "open; set 19200e71; write a; speed 4000000; write b; set 1200n81; write c; close; open; write d; exit; open; write e; " +
		"set 115200n81; write f; close, open, write g; exit",
	"signals":    "open; write a; break; dtr off; write b; open; write c; close; set 1200n81, write d; clocal off; write d; dcd off; dcd on; write e; exit",
	"lock":       "root; open; lock; open; write a; exit; open; write b; exit",
	"lock, unit": "open; lock; set 19200n81; write a; restart consumer; write b; kill consumer; write c; flush, set 1200n81, write d; close; open; write e; exit",
	"restarts": "open; set 19200n82, write a; replug; write b; outage 500ms, write c, drain; restart consumer; write d; " +
		"rts off, write e; speed 0; restart owner; set 1200n81; write f; close; kill owner; open; write g; exit",
	"other": "open; dtr off, write a; other 19200n82; write b; other 300e71; set 1200n81, write c; other 19200n82; write d; set 1200n81; write e; " +
		"close, open, write f; write g; other 19200n82; close; open; write h; exit",
	"keyed": "open; rts off, write a; outage 3s, write b; rts on, write c; restart owner; write d; " +
		"rts off, write e; outage 3s, write f; rts on, write g; close; open; write h; exit",
	"blackout": "open; set 19200n81, dtr off, write a; blackout; write b; close; open; write c; exit",
}

func cableTable(t *testing.T) cable.Table {
	t.Helper()
	page, err := os.ReadFile("../../docs/reference/cable.md")
	if err != nil {
		t.Fatal(err)
	}
	table, err := cable.NewTable(string(page))
	if err != nil {
		t.Fatalf("docs/reference/cable.md: %v", err)
	}
	return table
}

// cableHistories returns the fixed histories and count random ones, keyed by name.
func cableHistories(t *testing.T, count int) map[string]cable.History {
	if text := os.Getenv("SERIALSPAN_CABLE"); text != "" {
		return map[string]cable.History{"given": cable.NewHistory(text)}
	}
	histories := map[string]cable.History{}
	for name, text := range cableFixedHistories {
		histories[name] = cable.NewHistory(text)
	}
	for seed := range seeds.Few(t, count) {
		histories[fmt.Sprint("SERIALSPAN_SEED=", seed)] = cable.Generate(seed)
	}
	return histories
}

// TestCable runs fixed and random histories with each access method. Two variables help to debug a failure:
//
//	SERIALSPAN_CABLE='open; write a'   run only this history
//	SERIALSPAN_CABLE_REVISION=v0.2.0   use the binary of a different revision
func TestCable(t *testing.T) {
	t.Parallel()
	lab.NeedRoot(t)
	count := cableSeeds
	if seeds.IsFresh(t) {
		count = cableSoakSeeds
	}
	histories := cableHistories(t, count)
	table, cfg := cableTable(t), newCableConfig(t)

	var all sync.WaitGroup
	turns := make(chan struct{}, cableAtOnce)
	for name, history := range histories {
		for _, way := range cable.Ways() {
			if way == cable.USB { // covered by TestCableOnRealDrivers
				continue
			}
			turns <- struct{}{}
			all.Go(func() {
				defer func() { <-turns }()
				t.Run(name+"/"+string(way), func(t *testing.T) {
					fixture, _ := newCableLab(t, cfg, way, history)
					playCable(t, fixture, table[way], history)
				})
			})
		}
	}
	all.Wait()
}

// TestCableTableIsCovered checks that the fixed histories cover every documented difference from a local port.
func TestCableTableIsCovered(t *testing.T) {
	t.Parallel()
	for way, rows := range cableTable(t) {
		var met []string
		for _, text := range cableFixedHistories {
			m := cable.NewModel(rows)
			m.Walk(cable.NewHistory(text), func(b cable.Burst) {
				m.Do(b)
				m.View()
			})
			met = append(met, m.Used...)
		}
		if unmet := slices.DeleteFunc(rows, func(row string) bool { return slices.Contains(met, row) }); len(unmet) > 0 {
			t.Errorf("docs/reference/cable.md: no history covers rows %s for %s; add one to cableFixedHistories, or correct the table", strings.Join(unmet, ", "), way)
		}
	}
}

// TestCableModelOfRepeats checks when a PTY that repeats its settings may leave another program's line settings in force.
func TestCableModelOfRepeats(t *testing.T) {
	t.Parallel()
	rows := cableTable(t)[cable.PTY]
	for steps, want := range map[string]string{
		"close, open, write a":                                    "a@9600n81|19200n82",
		"set 9600n81; close, open, write a":                       "a@9600n81|19200n82",
		"close, open, write a; write b":                           "b@9600n81|19200n82",
		"set 9600n81, write a":                                    "a@9600n81|19200n82",
		"set 1200n81, set 9600n81; write a":                       "a@9600n81|19200n82",
		"set 1200n81; set 9600n81; write a":                       "a@9600n81",
		"close; open, write a":                                    "a@9600n81",
		"set 1200n81; close, open, write a":                       "a@1200n81",
		"close, open, write a; set 1200n81; write b":              "b@1200n81",
		"close, open, write a; close; open; close, open, write b": "b@9600n81",
	} {
		m := cable.NewModel(rows)
		m.Walk(cable.NewHistory("open; other 19200n82; "+steps), func(b cable.Burst) { m.Do(b) })

		if got := m.Trace[len(m.Trace)-1].String(); got != want {
			t.Errorf("%s: the model allows %s, want %s", steps, got, want)
		}
	}
}
