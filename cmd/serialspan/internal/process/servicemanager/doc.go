// Package servicemanager talks to the service manager that started the agent, if that manager supports
// systemd's protocol. It tells the manager when the agent is ready and when it is stopping. It also hands
// the manager open files to keep across a restart.
//
//	agent ── READY=1 ─────────────────────────────▶ manager
//	agent ── FDSTORE=1 FDNAME=n FDPOLL=0 + files ─▶ manager    the manager keeps duplicates
//	agent ── FDSTOREREMOVE=1 FDNAME=n ────────────▶ manager    the manager closes all with this name
//	agent ── STOPPING=1 ──────────────────────────▶ manager
//	next agent ◀── descriptors 3, 4, … and LISTEN_FDS, LISTEN_FDNAMES, LISTEN_PID
//
// A message is one datagram to the socket in NOTIFY_SOCKET, with the files attached (SCM_RIGHTS). The
// manager does not respond, so only the next start shows whether it kept the files. systemd keeps up to
// FileDescriptorStoreMax files. It closes them when the service is stopped, but not when it is restarted.
// By default it also closes a file that polls as hung up. A PTY master polls as hung up while no program
// has the PTY open, so the agent disables this check with FDPOLL=0.
//
// A container has no such manager. There, the files are held by the keeper, "serialspan keep", which runs
// in a separate container. KeeperVariable holds the path of its socket, which has the type SOCK_SEQPACKET.
// The keeper understands the same messages. When an agent connects, the keeper first sends it the files:
//
//	keeper ── name + file ─▶ agent     for each
//	keeper ── "\n" ────────▶ agent     the end
//
// OpenRC has no such manager either. Its init script waits for the file SOCKET.ready, which the keeper
// creates when it receives READY=1.
//
// An agent that starts before its keeper waits for it. After 10 s it continues without a keeper. Whenever it
// has none, Manager.Run tries to connect. It then replaces the keeper's files with the agent's, and repeats
// READY=1. Either process can therefore restart while the other holds the files.
//
// A keeper that closes the files without an agent first removes the links of unused PTYs, through the function that
// Keep is given. That tells the next agent that nothing was lost.
//
// The package starts no goroutines. References: sd_notify(3), sd_listen_fds(3),
// systemd.service(5).
package servicemanager

// KeeperVariable is the environment variable with the path of the keeper's socket.
const KeeperVariable = "SERIALSPAN_KEEPER"
