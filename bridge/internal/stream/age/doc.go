// Package age measures how old a program's bytes are when they enter a session. It implements one rule:
// bytes enter a use together with the earliest time at which the program can have written them.
//
//	program ─▶ kernel buffer ─▶ Source ─▶ (read-ahead queue) ─▶ use ─▶ session
//
// A Source stamps each read of one kernel buffer. If the reader was waiting at an empty buffer, the bytes were
// written just now. Otherwise they may be as old as the last moment at which the buffer was empty, because the
// kernel does not say where old bytes end and fresh ones begin. So a reader that can keep reading while its use
// waits should do so, and queue the bytes with their stamps.
//
// Nobody reads the buffer in these cases, so its fresh bytes count as being as old as its first:
//
//   - The agent is stopped or paused. After a crash, the bytes are always stale.
//   - The session's buffer is full.
//   - The program waits behind an earlier one, and either uses a virtual USB stick or has exceeded 64 KiB or 4,096 writes.
//   - Piped input waits for the console's open, or a client waits to be accepted.
//
// If a program never lets the buffer become empty, the gap ends 250 ms after the first 0.5 MiB on a PTY, 2 MiB in the console,
// or 96 MiB on a socket. Input that waits in the console, or in the caller of WriteAged, ages only during the open and during
// outages.
//
// The Clock records outages and suspends of the host. It also carries excused waits and the shortest round trip from
// one session to the next. This package drops nothing.
//
// Clock.Start starts one goroutine. A Source has a timer, which runs only during a read.
//
// # Terms
//
// Packages session, link and use have the same terms.
//
//   - The date is the earliest time at which the program can have written the bytes.
//   - The age is the time since the date, including suspends of the host. An owner that checks dates goes by the age,
//     without the waits that it has excused.
//   - The outage age applies where no date is checked: with Modbus or an assist. It
//     grows while the device is unreachable or unavailable, and while this process is stopped, paused or suspended.
//     Once the bytes are in a session's buffer, it grows all the time.
//   - The age limit is the age or outage age above which bytes are stale. It is max_stale, unless a write has its own.
//   - A stamp travels with the bytes until they enter a session, and gives both ages. It never leaves the host.
package age
