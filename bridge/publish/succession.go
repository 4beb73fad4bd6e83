package publish

import (
	"maps"
	"slices"
	"strings"

	"github.com/serialspan/serialspan/bridge/profile"
)

// maxReplaced is how many sticks Named.Replaced lists. An installer may try several adapters before the
// first one is plugged in again.
const maxReplaced = 8

// succession notices when a rule passes a name from one stick to another, and records the old stick in
// the new one's Named.Replaced. It compares the names before and after the policy is applied, so it
// covers each way in which a rule can move a name. predecessor.go handles the old stick's return.
type succession struct {
	holders map[string]nameHolder // by name; includes names that no stick has at the moment
	lastID  int                   // inventory.lastID at the previous update
}

// nameHolder is the last stick that was published under a name.
type nameHolder struct {
	stick *stick
	place profile.Candidate // where the stick was at that time
}

// newSuccession starts with the sticks in v that the previous process has named.
func newSuccession(v *inventory) *succession {
	u := &succession{holders: map[string]nameHolder{}, lastID: v.lastID}
	for _, s := range v.sticks {
		if s.Name != "" {
			u.holders[s.Name] = nameHolder{s, s.Candidate}
		}
	}
	return u
}

// release records that a command has assigned or freed a name, so that its next move is not blamed on a rule.
func (u *succession) release(name string) { delete(u.holders, name) }

// nameMove says that a rule has passed a name on because the hardware has changed.
type nameMove struct{ from, to *stick }

// update records the names that have moved since the previous call, and returns those moves that the
// user has not asked for.
func (u *succession) update(v *inventory) (moves []nameMove) {
	var losers []*stick
	winners := map[*stick]string{} // the new values of Replaced
	for _, s := range v.sticks {
		if s.Name == "" || !s.isPublished {
			continue
		}
		old, isKnown := u.holders[s.Name]
		u.holders[s.Name] = nameHolder{s, s.Candidate}
		if !isKnown || old.stick == s {
			continue
		}

		losers = append(losers, old.stick)
		isOldInPlace := old.stick.isPluggedIn() && old.stick.Candidate == old.place
		isByEdit := isOldInPlace && s.id <= u.lastID // the rules have changed, and not the hardware
		if !isByEdit && v.hasAmbiguousRule(s) {
			winners[s] = replacedAfter(old.stick, s)
			moves = append(moves, nameMove{from: old.stick, to: s})
		}
	}

	// Change the sticks only now, because two of them may have swapped their names.
	for _, s := range losers {
		s.Replaced = ""
	}
	for s, replaced := range winners {
		s.Replaced = replaced
	}

	u.lastID = v.lastID
	if len(u.holders) > len(v.sticks)+maxSticks {
		maps.DeleteFunc(u.holders, func(name string, h nameHolder) bool {
			return h.stick.Name != name || v.sticks[v.keyOf(h.stick.Candidate)] != h.stick
		})
	}
	return moves
}

// hasAmbiguousRule reports whether s has a rule that could also match a different stick.
func (v *inventory) hasAmbiguousRule(s *stick) bool {
	at := v.ruleOf(s)
	return at >= 0 && !v.selectsOnly(v.policy.Rules[at].Match, s.Candidate)
}

// replacedAfter returns Named.Replaced for the stick s that has got the name of old. A full list keeps
// its first stick, which the user has set up, and the most recent ones.
func replacedAfter(old, s *stick) string {
	keys := strings.Split(old.Replaced, "\n")
	if old.Hardware.HasOwnSerial() {
		keys = append(keys, key(old.Candidate))
	}
	keys = slices.DeleteFunc(keys, func(k string) bool { return k == "" || k == key(s.Candidate) })

	if excess := len(keys) - maxReplaced; excess > 0 {
		keys = slices.Delete(keys, 1, 1+excess)
	}
	return strings.Join(keys, "\n")
}
