package owner

import (
	"maps"
	"slices"

	"github.com/serialspan/serialspan/bridge/publish"
)

const (
	// replacedFile has publish.Named.Replaced, which the released format of namesFile lacks.
	replacedFile = "replaced-adapters.json"
	replacedLoss = "an adapter that was replaced may not get its name back"
)

// savedReplacements is the content of replacedFile.
type savedReplacements struct {
	Version int `json:"version"` // 1; 0: there is no file
	// Heirs has the adapters that have inherited their name, by that name.
	Heirs map[string]savedHeir `json:"heirs"`
}

type savedHeir struct {
	// Serial is the heir's serial number. An older release may have given the name to a different adapter since.
	Serial   string `json:"serial"`
	Replaced string `json:"replaced"`
}

// addTo returns a copy of the names with their Replaced.
func (s savedReplacements) addTo(names []publish.Named) []publish.Named {
	names = slices.Clone(names)
	for i, n := range names {
		if heir := s.Heirs[n.Name]; heir.Serial == n.Hardware.Serial {
			names[i].Replaced = heir.Replaced
		}
	}
	return names
}

// keepReplacements stores the Replaced of the names, without waiting for the disk.
func (o *Owner) keepReplacements(names []publish.Named) {
	heirs := map[string]savedHeir{}
	for _, n := range names {
		if n.Replaced != "" {
			heirs[n.Name] = savedHeir{Serial: n.Hardware.Serial, Replaced: n.Replaced}
		}
	}
	o.replaced.Set(func(before savedReplacements) (savedReplacements, bool) {
		return savedReplacements{Version: 1, Heirs: heirs}, !maps.Equal(before.Heirs, heirs)
	})
}
