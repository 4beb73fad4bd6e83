// Package rawio reads and writes non-blocking descriptors with less CPU time than packages os and net.
// Its system calls bypass Go's scheduler, and a reader is woken only when there is something to read.
// The mesh uses it for its UDP socket, and the bridge for its terminals.
// This package is part of the agent, and is not designed for use in other programs.
//
// An ordinary system call notifies the scheduler, so that another thread can take over if the call
// blocks. After an idle moment, this also wakes the runtime's monitor thread, which then runs every 20
// µs for a while. Serial bytes often arrive one at a time, so every hop pays this cost. A call on a
// non-blocking descriptor returns within microseconds, so the scheduler does not need to know about it.
//
// A reader that knows when it has read all available data can also skip the system call that would
// return EAGAIN. See File.Dedicate.
//
// With a net.UDPConn instead of this package, a round trip takes 1.2 times as long, and uses 1.45 times
// the CPU time. Setting GOMAXPROCS=1 alone gains nothing. On systems other than Linux, only Conn is
// available.
package rawio
