package inventory

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	"github.com/serialspan/serialspan/bridge/profile"
	"github.com/serialspan/serialspan/bridge/publish/internal/access"
	"github.com/serialspan/serialspan/bridge/publish/internal/ruleset"
	"github.com/serialspan/serialspan/bridge/publish/internal/wording"
)

// inheritance is what a stick has got together with a name.
type inheritance struct {
	options         []string // each as "key: value"
	hasRestrictions bool
}

// addOptions records the options that filled has in addition to own.
func (i *inheritance) addOptions(own, filled profile.Choice) {
	own.Name = filled.Name
	i.options = append(i.options, filled.KeysMissingFrom(own.Over(profile.Rule{}))...)
}

// inheritedValues lists what s has inherited since the last command, or returns "" if there is nothing.
func (s *stick) inheritedValues() string {
	values := slices.Clone(s.inherited.options)
	if allow := wording.PortAccess(s.access).Allow; s.inherited.hasRestrictions && allow != "" {
		values = append(values, "allow: "+allow)
	}
	return strings.Join(values, ", ")
}

// InheritedValues lists what the holder of a name has inherited since the last command, or returns "" if there is nothing.
func (v *Inventory) InheritedValues(name string) string {
	if s := v.sticks.holders()[name]; s != nil {
		return s.inheritedValues()
	}
	return ""
}

// takeover says that a stick has got a name that it did not have at the previous check.
type takeover struct {
	record *nameRecord // still has the previous holder
	to     *stick
}

// takeovers compares the sticks' names with the records, so it finds each way in which a name can move.
// It adds a record for each new name.
func (v *Inventory) takeovers() (all []takeover) {
	holders := v.sticks.holders()
	for _, name := range slices.Sorted(maps.Keys(holders)) {
		r, s := v.records.byName[name], holders[name]
		if r == nil {
			r = &nameRecord{savedRecord: savedRecord{Name: name}}
			v.records.byName[name] = r
		}

		isWithheld := v.isUnasked(s) || v.withholds(s) // an inherited choice would publish it
		if (r.holder != s || r.IsVacant) && !isWithheld {
			all = append(all, takeover{r, s})
		}
	}
	return all
}

// passOnNames gives each stick that has taken over a name the name's restrictions and options. It reports
// whether a stick has inherited anything, and adds that to heirs. The previous holder keeps its own, because a
// rule may have matched the new stick by accident. wasNamed holds the sticks that had a name before.
func (v *Inventory) passOnNames(wasNamed map[*stick]bool, heirs map[*stick]inheritance) (hasPassed bool) {
	all := v.takeovers()
	v.recordPredecessors(all)

	for _, t := range all {
		r, s := t.record, t.to
		own := v.policy.ChosenSettings(s.Candidate)
		switch {
		case r.holder == s: // it has returned to the name
		case r.IsUsed:
			r.IsRenumbered = own.Name == "" && v.isRenumbered(s, wasNamed[s])
		default:
			*r = nameRecord{savedRecord: savedRecord{Name: r.Name}}
		}

		got := heirs[s]
		inherits := v.guard.PassOn(r.restrictions, s.Candidate)
		got.hasRestrictions = got.hasRestrictions || inherits

		r.Options = v.optionsFor(r, s.Candidate) // a renumbered holder would keep the others for the next one
		if filled := v.withOptionsOf(r, s.Candidate, own); filled != own && !r.IsRenumbered {
			inherits = true
			got.addOptions(own, filled)
			v.setChosenSettings(s.Candidate, filled)
			v.forgetReplaced(r.holder)
		}

		if inherits {
			heirs[s], hasPassed = got, true
		}
		v.records.occupy(r, s)
	}
	return hasPassed
}

// withOptionsOf returns the choice for the port c, with its unset options filled in from a record, which may
// be nil. If that would cause a conflict, such as line settings for a raw gateway, only the age limits are filled in.
func (v *Inventory) withOptionsOf(r *nameRecord, c profile.Candidate, choice profile.Choice) profile.Choice {
	if r == nil || !r.IsUsed {
		return choice
	}
	if filled := choice.Or(v.optionsFor(r, c)); v.policy.CheckChoice(c, filled).IsZero() {
		return filled
	}
	return choice.Or(profile.Choice{Options: v.ageLimitOf(r).Options})
}

// optionsFor returns the options that a name passes on to the port c, which is zero for a future port. While
// the name's renamed holder is plugged in, c does not replace it, and may lead to different equipment.
func (v *Inventory) optionsFor(r *nameRecord, c profile.Candidate) profile.Choice {
	if r.renamed == nil {
		return r.Options
	}
	if old := v.sticks.stickOf(r.renamed.Candidate); old.isPluggedIn() && old.Candidate != c {
		return v.ageLimitOf(r)
	}
	return r.Options
}

// ageLimitOf returns the only options that a name passes on to any stick: those that limit the age of its data.
func (v *Inventory) ageLimitOf(r *nameRecord) (limit profile.Choice) {
	limit.Options = profile.Options{MaxStale: r.Options.Options.MaxStale, MaxStaleToDevice: r.Options.Options.MaxStaleToDevice}
	chosen, hasProfile := v.policy.ProfileNamed(r.Options.Options.Profile)
	if hasProfile { // the profile itself would also pass on its line settings
		limit.Options.MaxStale = cmp.Or(limit.Options.MaxStale, r.Expected.MaxStale)
	}

	kind := cmp.Or(r.Options.Kind, chosen.Kind)
	switch {
	case ruleset.IsRadioKind(kind): // each model of that kind then gets the limit that it needs
		limit.Kind = kind
	case chosen.MaxStaleToDevice > 0:
		limit.Options.MaxStaleToDevice = cmp.Or(limit.Options.MaxStaleToDevice, r.Expected.MaxStaleToDevice)
	}
	return limit
}

// awaitsRenamed reports whether a name's options depend on a renamed stick that may still appear after the start.
func (v *Inventory) awaitsRenamed(name string) bool {
	r := v.records.byName[name]
	return r != nil && r.renamed != nil && r.renamed.unseen && r.Options != v.ageLimitOf(r) && !v.sticks.isSettled()
}

// recordRename records that a command is about to give s a different name.
func (v *Inventory) recordRename(s *stick) {
	r := v.records.byName[s.Name]
	if r == nil {
		return
	}

	r.renamed = s

	w, _ := v.policy.Choose(s.forRules())
	base, _ := v.policy.BaseOf(w) // an invalid template gives no name
	isNamedByEarlierRule := s.Name == s.Base && s.Base != base && !v.policy.IsOfOtherProfile(s.Base, w)

	if isReliedOn := s.Opened || v.hasChosenName(s) || isNamedByEarlierRule || len(r.losses) > 0; !isReliedOn {
		r.Expected.Protocol, r.Expected.ProtocolBy = "", settingSource{}
		r.Expected.Line, r.Expected.LineBy = "", settingSource{}
	}
}

// recordReplacement records that the port c now leads to the equipment of old. The names that old had before a
// rename are still not waiting for a replacement.
func (v *Inventory) recordReplacement(old *stick, c profile.Candidate) {
	for _, r := range v.records.byName {
		if r.renamed != nil && v.sticks.stickOf(r.renamed.Candidate) == old {
			r.renamed = v.sticks.stickOf(c)
		}
	}
}

// isRenumbered reports whether s is a known stick that has appeared at the tty of a rule. Such a stick is not
// a replacement: the ttys have only been renumbered.
func (v *Inventory) isRenumbered(s *stick, wasNamed bool) bool {
	at := v.ruleOf(s)
	if at < 0 || s.Hardware.VID == "" {
		return false
	}
	path := v.policy.Rules[at].Match.Path
	pathMayBeReused := path != "" && !strings.HasPrefix(path, access.ByIDFolder)
	return pathMayBeReused && (wasNamed || v.guard.IsCaught(v.sticks.factsOf(s)))
}

// forgetReplaced forgets an unplugged stick that has passed on its options, and that has only an unused name
// now. Its choice would otherwise keep it listed as an unplugged device. old may be nil.
func (v *Inventory) forgetReplaced(old *stick) {
	if old == nil || old.isPluggedIn() || v.sticks.find(old.Candidate) != old {
		return
	}
	r := v.records.byName[old.Name]
	if isUsed := old.hasLiteralName || (r != nil && r.IsUsed); !isUsed {
		delete(v.sticks.byKey, v.sticks.keyOf(old.Candidate))
	}
}
