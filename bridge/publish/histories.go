package publish

import (
	"maps"

	"github.com/serialspan/serialspan/bridge/internal/device"
	"github.com/serialspan/serialspan/bridge/internal/history"
)

// HistoryFiles stores what devices with profile.Rule.KeepHistory have sent; see Config.Histories.
type HistoryFiles = history.Files

// HistoryFile is the open file of one device.
type HistoryFile = history.File

// HistorySource has the content of a HistoryFile.
type HistorySource = history.Source

// historyOwners knows which stick each stored history is of. A file has the name of its device, and
// follows its stick to another name. When its name goes to another stick, whose rule may allow other
// members, the file must go.
type historyOwners struct {
	files  HistoryFiles            // nil: there are none
	owners map[string]historyOwner // by name
}

// historyOwner is the stick that a name was last given to.
type historyOwner struct {
	stick int    // see device.Spec.Stick
	model string // see modelOf; empty: it is no USB device
}

func ownerOf(s *stick) historyOwner {
	if s.Hardware.VID == "" {
		return historyOwner{stick: s.id}
	}
	return historyOwner{stick: s.id, model: modelOf(s.Candidate)}
}

// newHistoryOwners takes the sticks that the last process has named.
func newHistoryOwners(files HistoryFiles, v *inventory) *historyOwners {
	o := &historyOwners{files: files, owners: map[string]historyOwner{}}
	for _, s := range v.sticks {
		if s.Name != "" {
			o.owners[s.Name] = ownerOf(s)
		}
	}
	return o
}

// update returns the argument for HistoryFiles.Retain with which each wanted device loads only its own file.
func (o *historyOwners) update(wanted map[string]device.Spec, v *inventory) map[string]string {
	if o.files == nil {
		return nil
	}
	sticks, keeping := map[int]*stick{}, map[int]string{} // keeping: the names of sticks that have keep_history
	for _, s := range v.sticks {
		sticks[s.id] = s
		if s.Name != "" && (v.keepsHistory(s) || v.policy.RulesLost) {
			keeping[s.id] = s.Name
		}
	}
	kept := map[string]string{}
	for name, owner := range o.owners {
		if now, ok := keeping[owner.stick]; ok {
			kept[name] = now
		}
	}
	// A rule that gives a name keeps that file while it matches nothing, as with a typo.
	for _, rule := range v.policy.Rules {
		if _, isKept := kept[rule.Name]; isKept || !rule.KeepHistory {
			continue
		}
		w, isWanted := wanted[rule.Name]
		owner, isKnown := o.owners[rule.Name]
		// A stick without a serial number is a new one in each USB port.
		mayBeSameStick := sticks[owner.stick] == nil && owner.model == modelOf(w.Candidate)
		mayLoadFile := w.Rule.KeepHistory && (!isKnown || mayBeSameStick)
		if !isWanted || mayLoadFile {
			kept[rule.Name] = rule.Name
		}
	}
	maps.DeleteFunc(o.owners, func(name string, _ historyOwner) bool { return kept[name] != name })
	for id, name := range keeping {
		o.owners[name] = ownerOf(sticks[id])
	}
	return kept
}
