package publish

// Why a port is not published while Config.OnlyKnown holds, and what to do about it.
const (
	whyWithheld  = "this machine's disk comes from another board, so this may be another stick"
	nextWithheld = "if the disk was moved here: serialspan accept --board"
)

// AcceptAll ends Config.OnlyKnown.
func (p *Publisher) AcceptAll() {
	p.mu.Lock()
	p.inventory.config.OnlyKnown = false
	p.mu.Unlock()
	signal(p.rescan)
}

// withholds reports whether Config.OnlyKnown keeps a stick from being published. Such a stick keeps
// its name if it has one, and gets none otherwise. A twin at another node does not count: a member
// may lie.
func (v *inventory) withholds(s *stick) bool {
	return v.config.OnlyKnown && (s.Name == "" || !s.Hardware.HasOwnSerial() || v.hasLocalTwin(s))
}
