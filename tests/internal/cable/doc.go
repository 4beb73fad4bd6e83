// Package cable models a local serial port, so that tests can compare each kind of attachment with it.
//
//	History ─┬─ Model, changed by the rows of docs/reference/cable.md ── expected
//	         └─ package program ─ an attachment ─ a UART ─────────────── observed
//
// A History is written as text. A semicolon is a pause, and a comma separates calls that run back to back:
//
//	open; set 9600e71, write a, drain; restart owner; close
//
// The program's calls:
//
//	open, close          open another descriptor, or close the newest; the first open sets raw
//	                     mode, CLOCAL and HUPCL
//	exit                 exit without closing; the next call restarts the program
//	lock                 TIOCEXCL
//	set 9600e71          speed and framing
//	speed 4000000        speed only; 0 is B0
//	write a, drain       write one byte; tcdrain
//	poll, read, flush    wait for a byte; read it; TCIOFLUSH
//	dtr on, rts off      set one output
//	break
//	clocal off
//
// External events:
//
//	root                 first step only: the agents get full root privileges, not the systemd unit's
//	say A                the device sends a byte
//	dcd off              the device changes the carrier
//	other 4800n81        another program opens the port, sets the line and closes it
//	restart owner        or consumer; kill is the same with SIGKILL
//	replug
//	outage 3s, CALLS     the network fails during the calls, for less than the device's hold
//	blackout             the network fails for longer than that
//
// The package does no I/O, reads no clock and starts no goroutines.
package cable
