// Package seccomp lets this process answer chosen ioctls of the programs that it starts, by seccomp
// user notification. It needs no rights, no cgo and no helper program.
//
// Listen puts the filter on one thread of its own, and Do runs a function on that thread. A
// process that is forked there inherits the filter, and so do all its descendants. The other
// threads of this process have no filter.
//
// # Signals
//
// A program waits in the kernel while its call is answered. Before Linux 5.19 a signal ends that
// wait, and the call then fails with EINTR or arrives again. Since 5.19 the wait goes on once the call
// has been received; Call.Yield then lets the signal through. Either way the caller of this
// package must expect the same call twice.
//
// The filter is no security boundary: a program can change the arguments of a call after they
// were read.
//
// The package has one goroutine for each Listener; Close joins it.
//
// References: seccomp(2), seccomp_unotify(2), process_vm_readv(2).
package seccomp
