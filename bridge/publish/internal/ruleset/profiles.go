package ruleset

import (
	"cmp"
	"slices"

	"github.com/serialspan/serialspan/bridge/esphome"
	"github.com/serialspan/serialspan/bridge/internal/kinds"
	"github.com/serialspan/serialspan/bridge/profile"
)

// profileFor returns the profile for c, and false if there is none. The rule may name a profile, or
// "none". If no profile matches the device itself, that of the rule's kind is used. The same applies to a
// radio kind that differs from the detected one: the stick has different firmware.
func (set *Set) profileFor(chosen profile.Rule, c profile.Candidate) (profile.Profile, bool) {
	switch chosen.Profile {
	case profile.ProfileNone:
		return profile.Profile{}, false
	case "":
		known, ok := profile.Find(set.Profiles, c)
		ofKind, hasKind := profile.OfKind(set.Profiles, chosen.Kind)
		switch {
		case !hasKind:
		case !ok || known.Generic:
			return ofKind, true
		case chosen.Kind != known.Kind && IsRadioKind(chosen.Kind):
			return withWiringOf(known, ofKind), true
		}
		return known, ok
	}

	named, ok := set.ProfileNamed(chosen.Profile)
	if !ok {
		set.log.Warn("rule names an unknown profile", "profile", chosen.Profile)
	}
	return named, ok
}

// withKindOfPort gives a rule without a kind that of a Z-Wave proxy, if c is one.
func withKindOfPort(r profile.Rule, c profile.Candidate) profile.Rule {
	if !profile.IsGateway(c.Path) {
		return r
	}
	if g, _ := profile.ParseGateway(c.Path); g.Port == esphome.ZWavePort {
		r.Kind = cmp.Or(r.Kind, "zwave")
	}
	return r
}

// ProfileNamed returns the profile with this name, and false if there is none.
func (set *Set) ProfileNamed(name string) (profile.Profile, bool) {
	at := slices.IndexFunc(set.Profiles, func(p profile.Profile) bool { return p.Name == name })
	if at < 0 {
		return profile.Profile{}, false
	}
	return set.Profiles[at], true
}

// withWiringOf returns p with the settings that depend on the detected hardware and not on its protocol.
func withWiringOf(detected, p profile.Profile) profile.Profile {
	p.Line = cmp.Or(detected.Line, p.Line)
	p.DTR = detected.DTR
	p.RTS = detected.RTS
	p.Pulse = detected.Pulse
	p.Recipes = detected.Recipes
	return p
}

// IsRadioKind reports whether kind is that of a radio stick.
func IsRadioKind(kind string) bool { return kinds.Of(kind).IsRadio }
