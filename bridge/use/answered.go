package use

// IsAnswered reports whether an owner has accepted the use in this process. Until then Port has no
// capabilities, even if the previous process had a session.
func (u *Use) IsAnswered() bool {
	u.mu.Lock()
	defer u.mu.Unlock()
	return u.answered
}
