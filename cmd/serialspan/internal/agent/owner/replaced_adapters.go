package owner

import (
	"log/slog"
	"slices"

	"github.com/serialspan/serialspan/bridge/publish"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/agent/state"
)

// replacedFile stores publish.Named.Replaced, once a stick has it. The file is separate because versions
// up to 0.7.0 would drop the field when they write namesFile.
const replacedFile = "replaced.json"

// savedReplacements is the content of replacedFile. Later versions only add keys.
type savedReplacements struct {
	Version int           `json:"version"`
	Names   []replacement `json:"names"`
}

// replacement lists the sticks from which a name has passed to its holder. It counts only while namesFile
// gives that name to that stick, so an entry that a downgrade or a power cut leaves behind is harmless.
type replacement struct {
	Holder   namedStick `json:"holder"`
	Replaced string     `json:"replaced"`
}

// namedStick identifies a stick under one name, in any USB port.
type namedStick struct {
	Name   string `json:"name"`
	VID    string `json:"vid"`
	PID    string `json:"pid"`
	Serial string `json:"serial"`
}

func namedStickOf(n publish.Named) namedStick {
	return namedStick{Name: n.Name, VID: n.Hardware.VID, PID: n.Hardware.PID, Serial: n.Hardware.Serial}
}

func indexOfHolder(all []replacement, holder namedStick) int {
	return slices.IndexFunc(all, func(r replacement) bool { return r.Holder == holder })
}

// replacedAdapters reads and writes replacedFile.
type replacedAdapters struct {
	file *state.File[savedReplacements]
}

func openReplacedAdapters(dir string, log *slog.Logger) replacedAdapters {
	return replacedAdapters{state.Open[savedReplacements](dir, replacedFile, "a name that has passed to the wrong adapter is not reported", log)}
}

// addTo returns the content of namesFile with Replaced filled in.
func (a replacedAdapters) addTo(names []publish.Named) []publish.Named {
	names, saved := slices.Clone(names), a.file.Get().Names
	for i, n := range names {
		if at := indexOfHolder(saved, namedStickOf(n)); at >= 0 {
			names[i].Replaced = saved[at].Replaced
		}
	}
	return names
}

// prepare writes the entries for names, and must be called before namesFile is written. It keeps the
// other entries, which the old namesFile needs after a power cut, and reports whether there are any.
func (a replacedAdapters) prepare(names []publish.Named) (hasOutdated bool) {
	all := replacementsIn(names)
	for _, old := range a.file.Get().Names {
		if indexOfHolder(all, old.Holder) < 0 {
			all = append(all, old)
			hasOutdated = true
		}
	}

	a.put(all)
	return hasOutdated
}

// put writes the entries immediately if they have changed. The status reports an error.
func (a replacedAdapters) put(all []replacement) {
	if !slices.Equal(all, a.file.Get().Names) {
		_ = a.file.Put(savedReplacements{Version: 1, Names: all})
	}
}

func replacementsIn(names []publish.Named) (all []replacement) {
	for _, n := range names {
		if n.Replaced != "" {
			all = append(all, replacement{Holder: namedStickOf(n), Replaced: n.Replaced})
		}
	}
	return all
}
