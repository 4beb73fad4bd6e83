package publish

import (
	"maps"
	"slices"
	"strings"

	"github.com/serialspan/serialspan/bridge/profile"
)

// takeover says that a stick has got a name that it did not have at the previous check.
type takeover struct {
	record *nameRecord // still has the previous holder
	to     *stick
}

// takeovers compares the sticks' names with the records, so it finds each way in which a name can move.
// It adds a record for each new name.
func (v *inventory) takeovers() (all []takeover) {
	holders := v.holders()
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
// whether a stick has inherited anything. The previous holder keeps its own, because a rule may have matched
// the new stick by accident. wasNamed holds the sticks that had a name before.
func (v *inventory) passOnNames(wasNamed map[*stick]bool) (hasPassed bool) {
	all := v.takeovers()
	v.recordPredecessors(all)

	for _, t := range all {
		r, s := t.record, t.to
		own := v.chosenSettings(s.Candidate)
		switch {
		case r.holder == s: // it has returned to the name
		case r.IsUsed:
			r.IsRenumbered = own.Name == "" && v.isRenumbered(s, wasNamed[s])
		default:
			*r = nameRecord{savedRecord: savedRecord{Name: r.Name}}
		}

		had := len(v.restrictions.of(s.Candidate))
		extend(r.restrictions, s.Candidate)
		inherits := len(v.restrictions.of(s.Candidate)) > had

		if filled := v.withOptionsOf(r, s.Candidate, own); filled != own && !r.IsRenumbered {
			inherits = true
			v.setChosenSettings(s.Candidate, filled)
			v.forgetReplaced(r.holder)
		}

		s.hasInherited = s.hasInherited || inherits
		hasPassed = hasPassed || inherits
		v.records.occupy(r, s)
	}
	return hasPassed
}

// withOptionsOf returns the choice for the port c, with its unset options filled in from a record, which may
// be nil. If that would cause a conflict, such as line settings for a raw gateway, only max_stale is filled in.
func (v *inventory) withOptionsOf(r *nameRecord, c profile.Candidate, choice profile.Choice) profile.Choice {
	if r == nil || !r.IsUsed {
		return choice
	}
	if filled := choice.Or(r.Options); v.checkChoice(c, filled).IsZero() {
		return filled
	}
	return choice.Or(profile.Choice{Options: profile.Options{MaxStale: r.Options.Options.MaxStale}})
}

// isRenumbered reports whether s is a known stick that has appeared at the tty of a rule. Such a stick is not
// a replacement: the ttys have only been renumbered.
func (v *inventory) isRenumbered(s *stick, wasNamed bool) bool {
	at := v.ruleOf(s)
	if at < 0 || s.Hardware.VID == "" {
		return false
	}
	path := v.policy.Rules[at].Match.Path
	pathMayBeReused := path != "" && !strings.HasPrefix(path, byIDFolder)
	return pathMayBeReused && (wasNamed || v.ttyGuard.hasCaught(v, at, s))
}

// forgetReplaced forgets an unplugged stick that has passed on its options, and that has only an unused name
// now. Its choice would otherwise keep it listed as an unplugged device. old may be nil.
func (v *inventory) forgetReplaced(old *stick) {
	if old == nil || old.isPluggedIn() || v.sticks[v.keyOf(old.Candidate)] != old {
		return
	}
	r := v.records.byName[old.Name]
	if isUsed := old.hasLiteralName || (r != nil && r.IsUsed); !isUsed {
		delete(v.sticks, v.keyOf(old.Candidate))
	}
}
