// Package reconnect decides when a hub reconnects each of its members, so that together they do not overload its link.
//
// It is a pure state machine. The caller passes in the time since the hub's start, and carries out the returned
// actions. Package recovery does that.
//
// A returning member goes through these stages. It goes back to Absent whenever its path is lost.
//
//	Absent      no path; after the hub's start, the action Call sends it a join handshake
//	  │ PathUp
//	Queued      it waits to be reconnected
//	  │ action Connect
//	Connecting  the hub connects to it, and compares secrets and removals; a held session may resume
//	  │ Compared
//	Connected   programs may use it; if gossip does not list it, the action Fetch gets its lists
//	  │ action CatchUp
//	Current     it fetches the device changes that it has missed, and gets all further ones
//
// A leaf skips the stage Connected.
//
// Each action has an estimated cost in bytes, and all share one rate (budget.go). The rate grows quickly while
// probes return on time, and falls when they are late or lost (gauge.go). Only the link limits it. A reconnection does not
// wait for the previous one to finish, so dead members and long round trips delay nobody else. Once the link has been
// congested, only a few may be unfinished at a time, because their retransmissions are beyond the rate's control.
package reconnect
