// Package session is the protocol between the owner of a device and one consumer: frames,
// offsets, acknowledgements, and resuming after a broken stream. It is a pure machine:
// bytes in, bytes out; callers pass in the monotonic time. It has no sockets, goroutines or
// logging; package bridge/internal/link runs it over QUIC streams. Package
// bridge/internal/device decides who may open a device.
// This package is part of the agent, and is not designed for use in other programs.
//
// # Wire
//
// One stream carries one connection of one session. Numbers are big endian.
//
//	frame    type (1) | length (2) | payload (length)
//
//	OPEN     1   CBOR Open                   consumer, first frame
//	ACCEPT   2   CBOR Accept                 owner, first frame (or CLOSE)
//	DATA     3   offset (8) | 1..16384 bytes
//	ACK      4   offset (8)                  everything before it was delivered
//	CONTROL  5   offset (8) | CBOR Control   in order with the data
//	CLOSE    6   CBOR {1: code, 2: text}     last frame of the session; key 3 is CloseError.KeepsPlace
//	PING     7   token (8)
//	PONG     8   token (8)                   answers the PING with this token
//	SKIP     9   offset (8) | count (4)      the sender dropped these bytes as too old (max_stale)
//	PACE     128 gap, ms (4) | metered (1)   from an agent to a program of its host, see Pace
//	THIN     129 written (4) | carried (4)   bytes/s, while the line is too thin; zeros end that
//	STAMP    130 clock (4) | limit (4)       ms; the DATA that follows may be held up for so long
//
// A receiver skips unknown types from 128 on, and ends the session on an unknown type below
// 128. So a newer version can add frames that older ones may ignore. Unknown CBOR keys and
// unknown kinds of CONTROL are ignored too.
//
// Each direction counts its own offsets from 0 at the start of the session. Each byte takes
// one place. A CONTROL takes one place too, as SYN and FIN do in TCP (RFC 9293 section 3.4).
// So the same offsets acknowledge, replay and order it, and it is neither lost nor applied
// twice.
//
// A DATA frame holds whole writes of its sender, or a piece of one that is longer than 16384
// bytes. If a device has several consumers, they take turns at the ends of frames, so that
// no write interrupts another.
//
// A side may write before there is a stream, and then more than the receiver's window. It
// sends no more than that window at a time.
//
// ACK means delivered: handed to the serial driver, to the PTY, or to the client's socket.
// A sender keeps unacknowledged bytes, never more than the receiver's window (key 7 of OPEN,
// key 5 of ACCEPT). So the receiver has room for all that arrives, and never has to stop
// reading the stream. A CONTROL takes one place but can have a thousand bytes. So a sender
// has at most 256 unacknowledged controls, and a receiver ends the session if there are
// more. The last 16 places are reserved for controls that can end a jam, such as a purge.
//
// The ACK of bytes may wait 200 ms, to travel with data. The ACK of a CONTROL is sent at
// once, because the sender may wait for its effect. The ACK of a purge of received bytes
// follows all bytes from before the purge, and precedes all later ones. An owner of 0.1.0 may
// send it earlier.
//
// An owner that does not have the session of a resuming OPEN begins a new one with the same ID. If
// that ACCEPT is lost, the consumer's next OPEN still means the old session. So the owner begins anew
// once more if it has received no frame of the new session, and the OPEN has the same offset.
//
// # Stale bytes
//
// With max_stale (key 9 of ACCEPT), a sender drops old bytes at the start of each stream:
// those that the receiver lacks and that were read longer ago, on the sender's monotonic
// clock. It drops whole bursts, so that no frame of the device's protocol is cut. It sends a
// SKIP in their place, and later offsets do not change. The receiver counts a gap. Controls
// are kept. Bytes written by End.WriteWithin have their own age limit instead.
//
// Key 9 is the consumer's limit. The owner's may be another: it drops nothing of a Zigbee stick.
// With End.SetFraming, a burst ends where a frame ends, and not just at a pause.
//
// The TCP of a WebSocket, or a proxy, delivers what it has kept when an outage ends. So a consumer with max_stale
// sends a STAMP before its bytes, with the age of the stream on its own clock. The owner compares that with its own
// clock. If a STAMP is later than the fastest one by more than its limit, the owner gives up the stream at the next
// DATA. The limit is max_stale, but at least the time after which the consumer gives up a silent stream.
//
// # Full and metered lines
//
// On a free line, bytes leave at once. While Pace has a gap, bytes wait until that long after the last
// ones, unless the peer has acknowledged everything. The first second of a request or answer does not wait either:
// pauses would tear it, and the queue may be that of others. On a metered line, the bytes of a stream wait for up
// to 100 ms. A full packet, a control and bytes of End.WriteWithin never wait, and take earlier bytes
// along. ACKs and PINGs wait with the bytes. The receiver needs to know nothing of this. With a gap, a sender
// also limits its unacknowledged bytes (flight.go), and an owner waits longer for an ACK if no bytes have an age limit.
// End.Extend keeps such a stream for up to 30 s, while the transport hears the peer.
//
// Bytes wait for half of max_stale at most, and not at all if their command has begun to leave. Those that become stale behind a full line are dropped, as at
// the start of a stream. If they have waited, a silent stream is given up that much earlier.
//
// A sender whose unsent bytes pile up for 10 s tells the peer both rates by THIN.
//
// # A program's close
//
// If ACCEPT has CapabilityHUPCL, the consumer sends a KindModem with AtClose when a program has
// closed its PTY. Key 25 of OPEN says that it will. The owner ignores that control while another
// program shares the device, and switches the lines on again at the start of the next session.
// With CapabilityHUPCLRFC2217 the same holds for the orderly close of an RFC 2217 client.
// A consumer that plays a UART sends the control at each last close with HUPCL, with an empty Mask.
//
// # A program's open
//
// A consumer can take a device before its program opens the port: OPEN has key 26 then. The owner
// begins that session with the outputs off that a close switches off. It leaves them alone while
// another program shares the device, or if a program's open has raised them and no close has dropped
// them. At each first open the consumer sends a KindModem with AtOpen. An owner without key 16 in
// ACCEPT knows neither, and begins each session with the outputs on.
//
// # Failed controls
//
// The owner answers a control that it did not carry out with KindFailed, before the ACK of that
// control. Key 14 says whether the device has refused or is away. The same kind reports line
// settings that another consumer or the rule has made. A baud rate that the driver has only rounded
// is no failure.
//
// # Modbus
//
// If the device is a Modbus bus and OPEN has key 18, ACCEPT has key 11. Requests and answers then
// travel as controls (KindRequest, KindAnswer). The owner ignores DATA, which the consumer may have
// written before it knew. ACCEPT and each answer carry the owner's monotonic clock. From the latest
// of them the consumer works out each request's deadline on that clock, so that the time in the
// network counts too. Keys 21 and 22 of ACCEPT, which each answer repeats, tell the bus's timeout and
// kind. Without key 18 the owner finds the requests in DATA, and answers by DATA.
//
// # Zigbee
//
// If OPEN and ACCEPT have key 39, both sides end ASH for a Zigbee stick; see KindZigbeeOn. Commands
// have deadlines on the owner's clock, as Modbus requests do. Key 40 of ACCEPT says why an owner refuses.
//
// # Liveness
//
// A side that has received nothing for the ping interval sends a PING, and gives up the
// stream 4 s later. The consumer offers the longest interval that it accepts (key 20 of OPEN).
// The owner chooses 10 s, or 25 s on a metered line (key 15 of ACCEPT), and itself waits 1 s
// longer. Without these keys the interval is 2 s. While the peer has not acknowledged all its
// bytes, a side sends a PING after 500 ms and gives up after 2 s. Both deadlines are one round trip
// longer, and on a slow path these PINGs are up to 1 s apart. The hold time starts at the deadline.
//
// # States of a session
//
//	        OPEN ⇄ ACCEPT              stream broken
//	(none) ──────────────▶ connected ────────────────▶ held
//	                        │     ▲                     │  │
//	                  CLOSE │     │ OPEN(resume, next)  │  │ hold is over
//	                        │     │ ⇄ ACCEPT(next)      │  │
//	                        ▼     └─────────────────────┘  ▼
//	                     (none)                         (none): unacknowledged
//	                                                    bytes are a gap
//
// OPEN and ACCEPT of a resumed session carry the next offset that each side expects. Each
// sender continues from the other side's offset. The receiver ignores bytes that it already
// has. If the owner does not know the session any more, it begins a new one (resumed: false,
// offsets from 0) or refuses (CLOSE 9). Then the consumer drops its unacknowledged bytes and
// counts them as a gap: the device never gets a byte twice.
package session
