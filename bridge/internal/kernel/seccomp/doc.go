// Package seccomp lets this process handle selected ioctls of the programs that it starts, using seccomp
// user notification. It needs no privileges, no cgo and no helper program.
//
// Listen installs the filter on a dedicated thread, and Do runs a function on that thread. A process
// that is forked there inherits the filter, and so do all its descendants. The other threads of this
// process have no filter.
//
// # Signals
//
// A program is blocked in the kernel while its call is being handled. Before Linux 5.19, a signal ends
// that wait, and the call then fails with EINTR or is repeated. Since 5.19, the wait continues once the
// call has been received, and Call.Yield lets the signal through. In both cases, users of this package
// must be prepared to receive the same call twice.
//
// The filter is not a security boundary, because a program can change the arguments of a call after they
// have been read.
//
// The package has one goroutine for each Listener; Close joins it.
//
// References: seccomp(2), seccomp_unotify(2), process_vm_readv(2).
package seccomp
