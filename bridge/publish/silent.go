package publish

import (
	"fmt"
	"maps"
	"slices"

	"github.com/serialspan/serialspan/registry/naming"
)

// silentProblemsLocked lists the silent devices, and the rules whose WhenSilent cannot act. mu is held.
func (p *Publisher) silentProblemsLocked() (all []string) {
	for _, name := range slices.Sorted(maps.Keys(p.devices)) {
		d := p.devices[name]
		never, meanwhile := d.SilenceNotes()
		if seen := d.View(); seen.Silent != "" {
			if meanwhile != "" {
				meanwhile = " (" + meanwhile + ")"
			}
			all = append(all, fmt.Sprintf("device %s: silent: %s, although its port is open%s; check its power, cable and line settings, or try: serialspan replug %s",
				name, seen.Silent, meanwhile, naming.ShellWord(name)))
		}
		if never != "" {
			all = append(all, fmt.Sprintf("device %s: when_silent has no effect, since %s; remove it from the device's rule", name, never))
		}
	}
	return all
}
