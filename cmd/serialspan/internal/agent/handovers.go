package agent

import (
	"cmp"
	"time"

	"github.com/serialspan/serialspan/bridge/session"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/agent/events"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/agent/statefile"
)

// handoversFile has the state of the Zigbee assist for each stick, from a clean stop to the next start.
// It is a secret: an undelivered answer of a stick may have the network's key.
const handoversFile = "zigbee.json"

// savedHandovers is the content of handoversFile.
type savedHandovers struct {
	Stop   moment            `json:"stop,omitzero"`
	Sticks map[string][]byte `json:"sticks,omitempty"`
}

// moment is a time in the life of this host.
type moment struct {
	Boot   string        `json:"boot"`
	Uptime time.Duration `json:"uptime_ns"`
	Epoch  uint64        `json:"epoch"`
}

// follows reports whether the start m is the next after stop, and soon. Otherwise the sticks may have lost
// their power, or another program may have used them, such as an older release.
func (m moment) follows(stop moment) bool {
	return m.Boot == stop.Boot && m.Epoch == stop.Epoch+1 && m.Uptime-stop.Uptime <= session.AssistHold
}

func (a *Agent) moment() moment {
	boot, uptime := cmp.Or[events.Clock](a.options.Clock, events.HostClock{}).Boot()
	return moment{boot, uptime, a.store.Epoch()}
}

// openHandovers takes the states out of the file. If they stayed there, the start after a crash would go
// on with outdated frame numbers.
func (a *Agent) openHandovers() map[string][]byte {
	a.handovers = statefile.Open[savedHandovers](a.store.Dir(), handoversFile, "Zigbee programs with assist reset their sticks", a.log)
	saved := a.handovers.Get()
	if len(saved.Sticks) == 0 || a.handovers.Put(savedHandovers{}) != nil || !a.moment().follows(saved.Stop) {
		return nil
	}
	return saved.Sticks
}

func (a *Agent) keepHandovers(all map[string][]byte) {
	_ = a.handovers.Put(savedHandovers{a.moment(), all}) // the file logs a failure
}
