// Package age measures how old a program's bytes are when they enter a session. It implements one rule:
// bytes enter a use together with the earliest time at which the program can have written them. That time
// is a Stamp.
//
//	program ─▶ kernel buffer ─▶ Source ─▶ (read-ahead queue) ─▶ use ─▶ session
//
// A Source stamps each read of one kernel buffer. If the reader was waiting at an empty buffer, the bytes were
// written just now. Otherwise they may be as old as the last moment at which the buffer was empty, because the
// kernel does not say where old bytes end and fresh ones begin. So a reader that can keep reading while its use
// waits should do so, and queue the bytes with their stamps.
//
// Stamp.Since gives the real time since the write, from which the session dates a command. The Clock adds suspends of
// the host, and carries excused waits and the shortest round trip from one session to the next. This package drops
// nothing.
//
// Stamp.Age is for Modbus, the assists and owners that check no dates. It counts only outages, in a wide sense: the
// device was unreachable or unavailable, or this process was stopped, paused or suspended.
//
// Clock.Start starts one goroutine. A Source has a timer, which runs only during a read.
package age
