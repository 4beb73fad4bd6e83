// Package rawio reads and writes descriptors in non-blocking mode, with less
// processor time than package os and package net: its system calls do not involve
// Go's scheduler, and a reader is woken only when there is something to read. The
// mesh uses it for its UDP socket, the bridge for its terminals.
// This package is part of the agent, and is not designed for use in other programs.
//
// An ordinary system call informs the scheduler, so that another thread can go on
// if the call takes long. After a moment of idleness that also wakes the runtime's
// monitor thread, which then runs every 20 µs for a while. Serial bytes often come
// one by one, and then each hop pays for this. A call on a descriptor in
// non-blocking mode returns within microseconds, so the scheduler need not know.
//
// A reader that knows when it has taken everything can also save the system call that finds nothing; see
// File.Dedicate.
//
// With a net.UDPConn in its place, a round trip takes 1.2 times as long, and 1.45 times the
// processor time. GOMAXPROCS=1 alone gains nothing. Other systems than Linux have only Conn.
package rawio
