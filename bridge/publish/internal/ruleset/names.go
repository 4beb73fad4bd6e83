package ruleset

import (
	"slices"
	"strings"

	"github.com/serialspan/serialspan/bridge/profile"
	"github.com/serialspan/serialspan/bridge/publish/internal/device"
)

// BaseOf returns the name that the rule gives, before a number such as "-2" is added.
func (set *Set) BaseOf(w device.Spec) (string, error) {
	base, err := w.Rule.Expand(set.nodeName, w.Kind)
	return tidyName(base), err
}

// IsOfOtherProfile reports whether the rule gave the name base while the stick had a different profile,
// or none. The stick keeps such a name, since an update may bring new profiles: "shed-serial" does not
// become "shed-zwave". The name does change if the user sets the kind or the profile.
func (set *Set) IsOfOtherProfile(base string, w device.Spec) bool {
	if w.Rule.Kind != "" || w.Rule.Profile != "" {
		return false
	}
	gave := func(kind string) bool {
		w.Kind = kind
		before, err := set.BaseOf(w)
		return err == nil && before == base
	}
	return gave(profile.KindSerial) || slices.ContainsFunc(set.Profiles, func(p profile.Profile) bool { return gave(p.Kind) })
}

// tidyName replaces characters that the registry does not allow in a name.
func tidyName(name string) string {
	return strings.Map(func(c rune) rune {
		switch {
		case 'a' <= c && c <= 'z', 'A' <= c && c <= 'Z', '0' <= c && c <= '9', c == '-', c == '_', c == '.':
			return c
		}
		return '-'
	}, name)
}
