// Package metered keeps an agent from causing traffic on a metered link, unless a user's action or a
// program's data requires it. A member counts as metered if its link or this host's link is metered.
//
//	allowance.go   the rate limit for requests to a member, and the problem for an exceeded mesh.metered_budget
//	long_waits.go  how often an attachment may try to reach its device after the hold time
//	reports.go     a cache of the last report on each device whose page is open
//	refusals.go    a cache of owners' refusals, for programs that keep retrying
//
// Packages reachability and esphome have their own rules for metered members, and package mesh has the
// rules for pings and gossip. This package starts no goroutines.
package metered
