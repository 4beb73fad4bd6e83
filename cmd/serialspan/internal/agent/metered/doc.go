// Package metered keeps an agent from spending the bytes of a line that is paid by the byte, unless a
// person or a program's data asks for it. A member counts as metered if its line or this node's is.
//
//	allowance.go   how often a member may be asked, and the problem of an exceeded mesh.metered_budget
//	long_waits.go  how often an attachment with "hangup: never" may try to reach its device
//	reports.go     the last report on each device whose page is open
//	refusals.go    an owner's refusal, repeated here for a program that tries again
//
// Packages reachability and esphome have their own rules for such members, and package mesh has those for
// pings and gossip. This package starts no goroutine.
package metered
