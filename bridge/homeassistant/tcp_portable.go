//go:build !linux || portable

package homeassistant

import "syscall"

// limitSilence does nothing on this system. Keepalives end a dead connection that is idle, and the
// system's retransmission limit ends one that has unacknowledged data.
func limitSilence(_, _ string, _ syscall.RawConn) error { return nil }
