// Package guarantees injects random faults into real agents, and checks the promises of docs/outages.md and
// docs/locks.md.
package guarantees
