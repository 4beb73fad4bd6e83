// Package bridge connects serial devices to the applications that use them. The code is in its
// subpackages, and the tests here run an owner together with its consumers. To open a device from
// a Go program, use package bridge/client.
// This package is part of the agent, and is not designed for use in other programs.
//
//	programs  client, line, capture    the promised Go API
//	owner     publish                  discovers ports and gateways, and publishes them as devices
//	          publish/internal/device  a device's sessions, and which consumer may use it
//	          profile                  profiles and rules
//	consumer  use                      the consumer's end of a session
//	          attach                   PTY, virtual USB, TCP, UNIX socket, RFC 2217 and Modbus attachments
//	          intercept                ports for "serialspan run"
//	          homeassistant            ports for Home Assistant, through the ESPHome API
//	          internal/dialogue        a program's requests, and the responses to them
//	both      session                  the protocol: offsets, windows and liveness
//	          internal/stream          connects a session to its stream and its local side, and dates bytes
//	          internal/protocol        Modbus, Z-Wave, Zigbee, RFC 2217 and FTDI
//	          internal/kernel          serial ports, PTYs and other interfaces of the kernel
//
// Go's rule for internal packages keeps the owner's and the consumer's parts apart. The small shared
// packages are listed in docs/development/architecture.md.
//
// The agent provides the streams, so these packages do not depend on the mesh network.
//
//	tty ── Port ── Device ── lease ── Link ══ stream ══ Link ── Use ── attachment ── PTY, TCP client
//	       └────────── Publisher ───────┘             └────────── Attacher ─────┘    client.Port
//
// # Data flow
//
// Each direction has one goroutine at each end. Nothing is queued while the local side keeps up:
//
//	port reader     Read ─▶ End.Write ─▶ End.Output ─▶ stream.Write
//	stream reader   stream.Read ─▶ Decode ─▶ End.Input ─▶ TryWrite to the PTY
//
// The opposite direction works the same way. Bytes that the local side cannot accept immediately are
// queued in the link's outlet, up to the session's window, and a temporary goroutine drains the queue.
// A slow application therefore delays only its own session, and never blocks the stream reader.
//
// Acknowledgements are sent with data where possible. The timer and the stream reader start a
// short-lived goroutine to write, because the two ends could deadlock if their readers wrote directly.
//
// # Outages
//
//	stream breaks       The consumer reconnects immediately, then with backoff or when Watch signals.
//	                    Both ends keep unacknowledged bytes, and resume at the exact offset.
//	hold expires        The owner releases the device, and the consumer hangs up the application
//	                    if it has lost something (internal/dialogue).
//	                    The owner's rule sets the hold time, and each ACCEPT carries it.
//	owner restarts      A new session starts. Unacknowledged bytes are never resent. They count as
//	                    a gap, which a CONTROL reports to the other end.
//	device unplugged    The owner waits for the hold time, then sends CLOSE 5. If the device returns
//	                    at any port, the owner restores its settings and writes the queued bytes.
//	                    Bytes that the driver may have lost count as a gap (KindLoss).
//	device moves        The old owner delivers its remaining bytes, then sends CLOSE 10.
//	consumer restarts   With attach.Config.Files, the next process takes over the PTY and the session.
//	                    If the consumer was killed, only the PTY survives, and there is a gap.
//	consumer kicked     The consumer retries for the hold time, then hangs up the application.
//	                    It cannot kick others until it has had the device again.
package bridge
