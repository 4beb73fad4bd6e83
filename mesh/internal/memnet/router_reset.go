package memnet

// ResetRouter makes the socket's router forget all flows. The host gets a new public port when it next sends, and
// its old one leads nowhere.
func (u *UDP) ResetRouter() { u.hub.Forget(u) }
