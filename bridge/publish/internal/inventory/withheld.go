package inventory

import "slices"

// AcceptAll ends Config.OnlyKnown.
func (v *Inventory) AcceptAll() { v.config.OnlyKnown = false }

// withholds reports whether Config.OnlyKnown keeps a stick from being published. Such a stick keeps its
// name if it has one, but is not given a new one. A twin on another host is ignored here, because a
// member may send false data.
func (v *Inventory) withholds(s *stick) bool {
	if !v.config.OnlyKnown {
		return false
	}
	return s.Name == "" || !s.Hardware.HasOwnSerial() || v.sticks.hasLocalTwin(s)
}

// isUnasked reports whether Config.OnlyAsked keeps a stick from being published. Such a stick still has
// a name, so that the configuration can refer to it.
func (v *Inventory) isUnasked(s *stick) bool {
	return s.isAutomatic && !s.Opened && !slices.Contains(v.policy.Asked, s.Name)
}

// logUnasked logs once for each stick that isUnasked keeps it from being published. The page of the Home Assistant app
// shows only the log.
func (v *Inventory) logUnasked(s *stick) {
	if s.isLogged || !s.isPluggedIn() || !v.isUnasked(s) {
		return
	}
	if note := v.describe(s).UnaskedNote(); !note.IsZero() {
		s.isLogged = true
		v.config.Logger.Info("stick not published because no option refers to it", "path", s.Path, "err", note.Cause+"; "+note.Next)
	}
}
