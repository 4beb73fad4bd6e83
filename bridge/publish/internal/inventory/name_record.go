package inventory

import (
	"cmp"
	"maps"
	"math"
	"math/rand/v2"
	"slices"

	"github.com/serialspan/serialspan/bridge/profile"
	"github.com/serialspan/serialspan/bridge/publish/internal/access"
	"github.com/serialspan/serialspan/registry"
)

// NameRecords is what a host remembers about its names, whichever stick holds them. Callers store the
// value as JSON. Later versions only add keys.
//
// Package publish has an alias for it, so its exported fields and methods are public API.
type NameRecords struct {
	ID    uint32         `json:"id"`              // see registry.Protection.Record
	Names []savedRecord  `json:"names,omitempty"` // the name that has been vacant longest comes first
	Rules []ruleSettings `json:"rules,omitempty"` // the rules as they were last applied, to recognise an edit
	Lost  lostNames      `json:"lost,omitzero"`

	// Revision is the highest registry.Protection.Revision so far. All names share it, because a record can be deleted.
	Revision uint32 `json:"revision,omitempty"`
}

// HasOptions reports whether a name that is in use has profile.Options.
func (all NameRecords) HasOptions() bool {
	return slices.ContainsFunc(all.Names, func(r savedRecord) bool { return !r.IsVacant && r.Options.Options != profile.Options{} })
}

// HasMovedSince reports whether a name in old has changed or lost its holder. The records must then be
// stored before Config.Names, or the next start would discard them as outdated.
func (all NameRecords) HasMovedSince(old NameRecords) bool {
	now := map[string]savedRecord{}
	for _, r := range all.Names {
		now[r.Name] = r
	}
	return slices.ContainsFunc(old.Names, func(was savedRecord) bool {
		r, ok := now[was.Name]
		return ok && (r.Holder != was.Holder || r.IsVacant != was.IsVacant)
	})
}

// savedRecord is the stored part of a nameRecord.
type savedRecord struct {
	Name string `json:"name"`
	// Holder is the last stick that had the name. It is zero if a command has taken the name from it.
	Holder   registry.Hardware `json:"holder,omitzero"`
	IsVacant bool              `json:"vacant,omitempty"` // no stick has the name now
	// Renamed is the last holder of a vacant name if a command has renamed it, or the stick that has replaced
	// that holder since. Version 0.9.0 drops it.
	Renamed registry.Hardware `json:"renamed,omitzero"`
	// IsUsed says that a program has opened the name, or that the user has chosen or configured it. Other
	// names, such as the "shed-serial" of an adapter that was tried in the wrong port, pass nothing on.
	IsUsed bool `json:"used,omitempty"`

	Options profile.Choice `json:"options,omitzero"` // from publish commands; without Match and Name
	// IsRenumbered says that the holder got the name only through its tty number. Options then stay those
	// of the stick before it.
	IsRenumbered bool            `json:"renumbered,omitempty"`
	Restrictions []ruleReference `json:"restrictions,omitempty"`
	Expected     expectation     `json:"expected,omitzero"`

	// Brought holds those of Options that came from another host, and yield to a rule; see arrivals.go.
	Brought ageLimits `json:"brought,omitzero"`
	// WasAbroad says that another host has had the holder since it was unplugged here.
	WasAbroad bool `json:"was_abroad,omitempty"`

	Published registry.Protection `json:"published,omitzero"` // as in the name's latest registry entry, without the sources
}

// ruleReference identifies a rule. A copy of its allow list would miss later revocations.
type ruleReference struct {
	Match profile.Match `json:"match"`
	Name  string        `json:"name,omitempty"`
}

// nameRecord is what belongs to one name.
type nameRecord struct {
	savedRecord                    // Holder, Renamed and Restrictions are set only while loading and saving
	holder       *stick            // the last stick that had the name; nil if a command has taken the name from it
	place        profile.Candidate // where the holder was at that time
	renamed      *stick            // see savedRecord.Renamed; may be nil
	restrictions access.Set
	actual       registry.Protection // the holder's settings and their sources
	losses       []registry.Loss     // what the holder lacks of Expected; empty while it is unplugged
}

// nameRecords holds the record of each name. inheritance.go passes a record on to a new holder, and
// protection.go checks the result. It is not safe for concurrent use.
type nameRecords struct {
	id, revision uint32 // see NameRecords

	byName map[string]*nameRecord
	vacant []string       // the vacant names, oldest first
	rules  []ruleSettings // see NameRecords.Rules
	lost   lostNames
	// keepsID says that the records are saved even if there are none, so that the next start is not taken for the first.
	keepsID bool
	// commands holds the options of each publish command until its port has a name.
	commands []Command
	lastID   int // stickTable.lastID at the end of the previous Inventory.Wanted
}

// newNameRecords loads the records, and adds those of the sticks in v that have none yet.
func newNameRecords(v *Inventory) *nameRecords {
	saved := v.config.NameRecords
	m := &nameRecords{id: cmp.Or(saved.ID, 1+rand.Uint32N(math.MaxUint32)), byName: map[string]*nameRecord{}, rules: saved.Rules, lastID: v.sticks.lastID}
	m.revision = saved.Revision
	m.lost = saved.Lost
	m.keepsID = saved.ID != 0

	named := map[string]*stick{}
	for _, s := range v.sticks.byKey {
		if s.Name != "" {
			named[s.Name] = s
		}
	}

	for _, one := range saved.Names {
		if m.byName[one.Name] != nil || v.isOutdated(one, named[one.Name]) {
			continue
		}
		r := v.loadRecord(one)
		m.byName[r.Name] = r
		if r.IsVacant || v.config.ChoicesLost { // the holder inherits its options again
			m.vacate(r)
		}
	}

	for name, s := range named {
		if m.byName[name] == nil {
			r := &nameRecord{savedRecord: savedRecord{Name: name, Options: v.policy.ChosenOptions(s.Candidate)}, holder: s, place: s.Candidate}
			r.IsUsed = s.Opened || v.policy.ChoiceOf(s.Candidate) >= 0 || v.hasChosenName(s)
			r.restrictions = v.guard.RestrictionsOf(s.Candidate)
			m.byName[name] = r
		}
	}
	return m
}

// isOutdated reports whether the saved names or choices contradict a record. An older release has then
// changed them, and they count. holder is the stick that has the name according to them, or nil.
func (v *Inventory) isOutdated(r savedRecord, holder *stick) bool {
	switch {
	case holder == nil:
		return !r.IsVacant
	case r.Holder != v.sticks.hardwareOf(holder):
		return true
	}
	hasOwnOptions := !r.IsVacant && !r.IsRenumbered && !v.config.ChoicesLost
	return hasOwnOptions && r.Options != v.policy.ChosenOptions(holder.Candidate)
}

func (v *Inventory) loadRecord(saved savedRecord) *nameRecord {
	r := &nameRecord{savedRecord: saved}
	r.IsVacant = false                                                           // the caller sets it, with nameRecords.vacate
	r.Expected.ToDeviceBy = cmp.Or(r.Expected.ToDeviceBy, r.Expected.MaxStaleBy) // version 0.9.0 stores one source for both limits
	r.holder, r.renamed = v.sticks.loadStick(saved.Holder), v.sticks.loadStick(saved.Renamed)
	var holder *profile.Candidate
	if r.holder != nil {
		r.place, holder = r.holder.Candidate, &r.holder.Candidate
	}

	var references []access.RuleReference
	for _, reference := range saved.Restrictions {
		references = append(references, access.RuleReference(reference))
	}
	r.restrictions = v.guard.LoadSet(references, holder)
	return r
}

// saved returns a copy of the state to store. It is zero on a host that has never had a name.
func (m *nameRecords) saved(v *Inventory) NameRecords {
	if len(m.byName) == 0 && !m.keepsID {
		return NameRecords{}
	}

	all := NameRecords{ID: m.id, Rules: m.rules, Lost: m.lost, Revision: m.revision}
	held := slices.DeleteFunc(slices.Sorted(maps.Keys(m.byName)), func(name string) bool { return m.byName[name].IsVacant })
	for _, name := range slices.Concat(m.vacant, held) {
		r := m.byName[name]
		one := r.savedRecord
		one.Holder, one.Renamed, one.Restrictions = registry.Hardware{}, registry.Hardware{}, nil
		if r.holder != nil {
			one.Holder = v.sticks.hardwareOf(r.holder)
		}
		if r.renamed != nil {
			one.Renamed = v.sticks.hardwareOf(r.renamed)
		}
		for _, reference := range v.guard.References(r.restrictions) {
			one.Restrictions = append(one.Restrictions, ruleReference(reference))
		}
		all.Names = append(all.Names, one)
	}
	return all
}

// hasChosenName reports whether a command or a rule has spelled out the name of s, apart from the host's name.
func (v *Inventory) hasChosenName(s *stick) bool {
	at := v.ruleOf(s)
	return s.Name == s.Base && (v.policy.ChosenSettings(s.Candidate).Name != "" || (at >= 0 && namesOnePurpose(v.policy.Rules[at])))
}

// update records the current state of each name. Every new holder must have inherited before.
func (m *nameRecords) update(v *Inventory) {
	holders, edit := v.sticks.holders(), m.editOf(v.policy.Policy)
	for _, name := range slices.Sorted(maps.Keys(m.byName)) {
		r, s := m.byName[name], holders[name]
		r.losses = nil
		r.Expected.follow(edit)
		if s == nil || !s.isPluggedIn() {
			r.anticipate(v, edit)
		}

		switch {
		case s == nil && !r.IsUsed:
			m.forget(name)
		case s == nil:
			m.vacate(r)
		case r.holder == s && !r.IsVacant:
			m.updateHeld(v, r, edit)
		}
	}

	for len(m.vacant) > maxSticks {
		m.forget(m.vacant[0])
	}
	m.rules = edit.after
	m.lastID = v.sticks.lastID
}

// updateHeld updates the record of a name that a stick has.
func (m *nameRecords) updateHeld(v *Inventory, r *nameRecord, edit ruleEdit) {
	s := r.holder
	var given Command
	if at := slices.IndexFunc(m.commands, func(o Command) bool { return v.policy.Matches(o.Match, s.Candidate) }); at >= 0 {
		given = m.commands[at]
		m.commands = slices.Delete(m.commands, at, at+1)
		r.IsUsed = true
		r.IsRenumbered = false
	}

	r.place = s.Candidate
	r.IsUsed = r.IsUsed || s.Opened || v.hasChosenName(s)
	if !r.IsRenumbered {
		r.Options = v.policy.ChosenOptions(s.Candidate)
	}
	r.restrictions = v.guard.RestrictionsOf(s.Candidate)
	r.check(v, given, edit)
}

// addCommand records the options that a publish command has named for the port of its Match.
func (m *nameRecords) addCommand(given Command) {
	if at := slices.IndexFunc(m.commands, func(o Command) bool { return o.Match == given.Match }); at >= 0 {
		earlier := m.commands[at]
		m.commands[at] = Command{Choice: given.over(earlier.Choice), Cleared: append(earlier.Cleared, given.Cleared...)}
		return
	}
	m.commands = append(m.commands, given)
}

// unpublish discards the options and the expected settings of a stick's name. The restrictions stay,
// because only the configuration can lift them.
func (m *nameRecords) unpublish(v *Inventory, s *stick) {
	m.commands = slices.DeleteFunc(m.commands, func(o Command) bool { return v.policy.Matches(o.Match, s.Candidate) })
	if r := m.byName[s.Name]; r != nil {
		r.Options, r.Expected = profile.Choice{}, expectation{}
	}
}

// release records that a command has assigned or freed a name, so that its next move is not blamed on a rule.
func (m *nameRecords) release(name string) {
	if r := m.byName[name]; r != nil {
		r.holder = nil
	}
}

func (m *nameRecords) vacate(r *nameRecord) {
	if !r.IsVacant {
		r.IsVacant = true
		m.vacant = append(m.vacant, r.Name)
	}
}

func (m *nameRecords) occupy(r *nameRecord, s *stick) {
	r.holder, r.renamed = s, nil
	r.place = s.Candidate
	r.IsVacant = false
	m.vacant = slices.DeleteFunc(m.vacant, func(name string) bool { return name == r.Name })
}

func (m *nameRecords) forget(name string) {
	delete(m.byName, name)
	m.vacant = slices.DeleteFunc(m.vacant, func(other string) bool { return other == name })
}
