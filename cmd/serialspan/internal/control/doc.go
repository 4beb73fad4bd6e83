// Package control serves the control API on a UNIX socket. Package bridge/client describes the API. The
// server validates requests, calls the Agent interface, and converts errors into responses. It also
// forwards the sessions of programs (session.go).
//
// The socket's mode and group decide who may connect. The default is 0660, with the agent's user and
// group. The entry for control.group in configs/REFERENCE.md says what members of the group may do. The
// kernel reports a caller's user and groups through SO_PEERCRED and SO_PEERGROUPS (unix(7)).
//
// The owner of a device cannot distinguish the users of this host, so this package must do so. It ensures
// that no user can resume another user's session, or use up all streams.
//
// Run owns all goroutines: one that accepts connections, one per connection, and one more per session
// stream, which copies data to the device. They have all ended when Run returns.
package control
