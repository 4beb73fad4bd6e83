// Package modbus frames Modbus RTU and Modbus TCP, and manages the request queue of a bus. It is a pure state
// machine: it receives bytes and the monotonic time, and returns bytes and decisions. It reads no registers on
// its own, caches no responses, and never repeats a write.
//
//	RTU   unit (1) | function (1) | data | CRC-16 (2, low byte first)
//	TCP   transaction (2) | 0 (2) | length (2) | unit (1) | function (1) | data
//
// All other numbers are big endian. A response with bit 7 set in its function code is an exception. A request
// to unit 0 is a broadcast, which gets no response.
//
// On a serial bus, silence ends a frame, but USB adapters and networks do not preserve that timing. So a frame
// with a known function ends at its known size. Any other frame ends at a valid CRC that is followed by silence.
//
// A Splitter finds the requests in a program's bytes. A Bus sends them one at a time, and has these parts:
//
//	queue         holds the waiting requests, and lets their clients take turns
//	units         tracks which units are down, and limits their share of the bus
//	schedule      chooses the next request, and decides how long to wait for its response
//	evidence      records the symptoms of faults
//	ignoredReads  detects the reads that a server never responds to
//	Wire          does the framing
//
// The Wire for a serial bus is rtu, which has:
//
//	input               buffers the bytes that do not form a frame yet
//	unansweredRequests  lists the requests whose responses may still arrive
//
// The Wire for a Modbus TCP server is ServerWire, which has:
//
//	connection  decides when to reconnect, and predicts when the server will close
//	lag         tracks whether a gateway is one response behind
//	unnumbered  handles the responses of a server that does not echo transaction numbers
//
// # Unanswered requests
//
// An RTU response does not say which registers it contains. So the bus remembers a request that has timed out:
//
//	            no response         3 timeouts after the request            1 minute
//	in flight ─────────────▶ live ───────────────────────────────▶ overdue ──────────▶ forgotten
//
// A live request blocks the reads whose responses would look like its own. An overdue request does not block
// them, but such a response is held briefly. If a second response follows, the first was the late one. The bus
// forgets the request when its response arrives, or when its unit responds to a later request.
//
// Writes are normally not blocked, because the response to a write contains its address. Neither is a repeat of
// the same read. A request from a second master is remembered in the same way, and the bus gives that master
// time to receive its response.
//
// A response may carry a different unit number than its request, if either number is 0 or 255. The unanswered
// requests of each of the two units then affect both. Until the bus knows which unit responds to 255, unanswered
// requests to 255 affect all units. The bus accepts a different unit number, or the confirmation of a write to a
// different address, only if it has not seen a second master. A frame with a vendor-specific function does not
// count as a sign of a second master.
//
// # Servers
//
// A program cannot verify a server's response, because the agent returns it with the program's own transaction
// number and unit. So a response is accepted only if it cannot belong to a different request. A read is sent a
// second time if that resolves the ambiguity.
//
// A simple gateway labels a late response with the latest transaction number, and may then stay one response
// behind. So after a read was given up, each read with the same unit and function is sent twice, unless it
// directly follows an identical read. This ends when an extra response arrives, when a response cannot belong to
// an earlier read, or as described for the type lag.
//
// If the gateway may be two or more responses behind, the wire asks for a new connection. A pause of three
// timeouts ends the ambiguity only if it began on an earlier connection, because a gateway may buffer the
// response. See overdueMatches.
//
// The wire reconnects at most once for each unanswered request, and never during a write. After a single
// unanswered read, it reconnects only if the gateway proves to be behind (checkMisfit). A write that fetches a
// buffered response is executed, but gets no confirmation.
//
// To let a gateway catch up, the wire pauses reads for twice the server's response time, and at least 100 ms. A
// client whose timeout is less than four response times can then miss one read. If the values never show whether
// the gateway is behind, as when a program polls only the same registers, the ambiguity lasts. A restart of the
// agent then causes a waiting period, unless polling has since paused for three timeouts.
//
// A read that the server keeps ignoring is skipped (ignoredReads). Each new attempt can cost the other reads one
// timeout, or three if the server does not echo transaction numbers. An attempt that follows an unanswered one can
// cost the rest of a poll, and causes a reconnect. If the server then refuses connections for a while, the next
// poll or a write can fail too. A direct connection usually loses only the ignored read.
//
// The first response with an unknown transaction number may be meant for another client, or for the previous
// process. It is dropped, and the read is sent again. If the second response has the same number, the server
// counts as unnumbered until it echoes a number. Its unanswered requests are then remembered as on a serial bus,
// even across connections. A response that is identical to a recent one is held in case a second one follows. If
// there are more responses than requests, the server has another client, and all responses are rejected.
//
// References: MODBUS Application Protocol Specification V1.1b3, and MODBUS over Serial Line V1.02.
package modbus
