// Package age measures how old a program's bytes are when they enter a session. It implements one rule:
// bytes enter a use together with the earliest time at which the program can have written them. That time
// is a Stamp.
//
//	program ─▶ kernel buffer ─▶ Source ─▶ (read-ahead queue) ─▶ use ─▶ session
//	           └───────────── age on the Clock ──────────────────┘     └ real time
//
// A Source stamps each read of one kernel buffer. If the reader was waiting at an empty buffer, the bytes were
// written just now. Otherwise they may be as old as the last moment at which the buffer was empty, because the
// kernel does not say where old bytes end and fresh ones begin. So a reader that can keep reading while its use
// waits should do so, and queue the bytes with their stamps.
//
// A Clock turns a Stamp into an age. It counts only outages, in a wide sense: the device was unreachable or
// unavailable, or this process was stopped, paused or suspended. So bytes do not age while they wait for a slow
// device or for their turn. The session compares the age with max_stale; this package drops nothing.
//
// Clock.Start starts one goroutine. A Source has a timer, which runs only during a read.
package age
