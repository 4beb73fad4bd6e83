package homeassistant

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"text/tabwriter"
	"time"

	"github.com/serialspan/serialspan/tests/internal/lab"
)

const (
	// recoveryLimit is how long a path may take to recover. The slowest timers are those of DSMR, which notices a
	// silent connection within 120 s, and reconnects 30 s later.
	recoveryLimit = 160 * time.Second
	// commandLimit is how long a command may take once its path has recovered.
	commandLimit = 20 * time.Second
	// stuckAfter is the response time at which Home Assistant's event loop counts as stuck.
	stuckAfter = 10 * time.Second
	// longAbsence exceeds the default hold of 15 s plus DSMR's pause of 30 s, so every program retries in vain.
	longAbsence = 50 * time.Second
)

// event disturbs a house, and returns once everything is connected and running again.
type event struct {
	name string
	play func(*house)
}

// setUp checks the paths as they are.
var setUp = event{"set-up", func(*house) {}}

var shortReplug = event{"replug 3 s", func(h *house) { h.replug(3 * time.Second) }}

// longUnplug is the first event of the week that DSMR does not survive through ESPHome. Nor does it survive the
// later ones.
const longUnplug = "replug 50 s"

var week = []event{
	setUp,
	{"outage 5 s", func(h *house) { h.network.CutOff(h.t, h.shed.Namespace, lab.Unplug, 5*time.Second) }},
	{"outage 45 s", func(h *house) { h.network.CutOff(h.t, h.shed.Namespace, lab.Unplug, 45*time.Second) }},
	shortReplug,
	{"restart on shed", func(h *house) {
		h.shedBridge.stop()
		h.shedBridge.start()
	}},
	{"restart on server", func(h *house) {
		if h.serverAgent != nil {
			h.serverAgent.stop()
			h.serverAgent.start()
		}
	}},
	{longUnplug, func(h *house) { h.replug(longAbsence) }},
	{"restart of HA", func(h *house) {
		h.hass.stop()
		h.hass.start()
	}},
	{"power, shed first", func(h *house) {
		h.cutPower()
		h.bootShed()
		h.bootServer()
	}},
	{"power, server first", func(h *house) {
		mend := h.network.Cut(h.t, h.shed.Namespace, lab.Unplug)
		h.cutPower()
		h.bootServer()
		lab.Pass(h.t, 20*time.Second)
		mend()
		h.bootShed()
	}},
}

// TestHomeAssistantWeek plays a bad week in a house with SerialSpan, and in one with ser2net. After each event,
// every path through SerialSpan must recover without a person. The control's failures are only logged.
func TestHomeAssistantWeek(t *testing.T) {
	t.Parallel()
	t.Run("serialspan", func(t *testing.T) {
		t.Parallel()
		newSerialSpanHouse(t).live(week, t.Errorf)
	})
	t.Run("ser2net", func(t *testing.T) {
		t.Parallel()
		newSer2netHouse(t).live(week, t.Logf)
	})
}

// live plays the events, passes each fault to report, and records how long each path took to recover.
func (h *house) live(events []event, report func(format string, args ...any)) {
	var table strings.Builder
	columns := tabwriter.NewWriter(&table, 0, 0, 2, ' ', 0)
	fmt.Fprint(columns, "seconds to recover")
	for _, p := range h.paths {
		fmt.Fprint(columns, "\t", p.name)
	}
	fmt.Fprintln(columns, "\tslowest response")

	for _, e := range events {
		h.t.Logf("%s: %s", time.Now().Format(time.TimeOnly), e.name) // to find the event in the programs' logs
		for _, p := range h.paths {
			p.hasEnded = p.hasEnded || p.endsAt == e.name
		}
		e.play(h)
		fmt.Fprint(columns, e.name)
		isBroken := false
		for i, r := range h.awaitRecovery() {
			if r.err != nil {
				report("%s: %s: %v", e.name, h.paths[i].name, r.err)
				isBroken = true
			}
			fmt.Fprint(columns, "\t", r)
		}

		slowest := h.hass.watcher.takeSlowest()
		fmt.Fprintf(columns, "\t%.1f\n", slowest.Seconds())
		if slowest > stuckAfter {
			report("%s: Home Assistant did not respond for %v", e.name, slowest)
		}
		if isBroken {
			h.restartPrograms() // so that the next event is measured by itself
		}
	}

	for _, p := range h.paths {
		if err := p.audit(); err != nil {
			report("%s: %v", p.name, err)
		}
	}
	_ = columns.Flush() // a strings.Builder does not fail
	h.saveTable(table.String())
}

// saveTable logs a table, and writes it to bin/tests, because the lane shows only the logs of failed tests.
func (h *house) saveTable(table string) {
	h.t.Log("\n" + table)
	dir := filepath.Join(lab.Root(h.t), "bin/tests")
	file := filepath.Join(dir, strings.ReplaceAll(h.t.Name(), "/", "-")+".txt")
	if err := errors.Join(os.MkdirAll(dir, 0o755), os.WriteFile(file, []byte(table), 0o644)); err != nil {
		h.t.Error(err)
	}
}

// recovery is the result of one path after one event.
type recovery struct {
	isChecked bool
	took      time.Duration // until Home Assistant followed the device
	err       error
}

func (r recovery) String() string {
	switch {
	case !r.isChecked:
		return "-"
	case r.err != nil:
		return "failed"
	}
	return fmt.Sprintf("%.0f", r.took.Seconds())
}

// awaitRecovery waits until each path follows its device, and then sends it a command.
func (h *house) awaitRecovery() []recovery {
	since := time.Now()
	results := make([]recovery, len(h.paths))
	var all sync.WaitGroup
	for i, p := range h.paths {
		if p.hasEnded {
			continue
		}
		all.Go(func() {
			ctx, cancel := context.WithTimeout(h.t.Context(), recoveryLimit)
			defer cancel()
			err := p.follow(ctx, since)
			results[i] = recovery{true, time.Since(since), err}
			if err == nil {
				ctx, cancel := context.WithTimeout(h.t.Context(), commandLimit)
				defer cancel()
				results[i].err = p.command(ctx)
			}
		})
	}
	all.Wait()
	return results
}

// restartPrograms does what a person does when a device stays dead.
func (h *house) restartPrograms() {
	h.hass.stop()
	for _, program := range h.programs {
		program.stop()
		program.start()
	}
	h.hass.start()
}

// replug unplugs all adapters for a while.
func (h *house) replug(absence time.Duration) {
	h.unplugAll()
	lab.Pass(h.t, absence)
	h.plugAll()
}

func (h *house) unplugAll() {
	for _, a := range h.adapters {
		a.unplug()
	}
}

func (h *house) plugAll() {
	for _, a := range h.adapters {
		a.plug()
	}
}

// cutPower kills every program on both hosts, and deletes what they had in memory.
func (h *house) cutPower() {
	h.hass.kill()
	for _, program := range h.programs {
		program.kill()
	}
	if h.serverAgent != nil {
		h.serverAgent.kill()
		h.serverKeeper.kill()
	}
	h.shedBridge.kill()
	h.unplugAll()

	const volatile = "rm -rf /run/serialspan /run/serialspan-keeper.sock /dev/serialspan" // each host has its own
	h.shed.Must(volatile)
	h.server.Must(volatile)
}

func (h *house) bootShed() {
	h.plugAll()
	h.shedBridge.start()
}

func (h *house) bootServer() {
	if h.serverAgent != nil {
		h.serverKeeper.start()
		h.serverAgent.start()
	}
	for _, program := range h.programs {
		program.start()
	}
	h.hass.start()
}
