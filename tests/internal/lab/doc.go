// Package lab runs real agents on several virtual hosts on one machine. Each host is a network namespace connected
// to a router namespace. Serial devices are PTYs whose other end is held by the test.
//
//	  edge          consumer        third       one namespace each, eth0 = 10.91.N.2/24
//	    │              │              │
//	to-edge       to-consumer      to-third     10.91.N.1 each
//	    └────────── router ───────────┘         forwards between them
//
// Sockets, clocks and processes are real. For tests in virtual time, use package meshtest.
//
// Every resource is cleaned up when the testing.TB that created it ends. Agents get SIGTERM and must exit in time,
// and then the namespaces are removed. If the test failed, the agents' logs are printed. Namespace names include
// the test's process ID, so that a later test can remove those left by a killed one. Functions wait for conditions
// by polling with package wait, not with fixed sleeps.
//
// Functions that report failures through the testing.TB must be called from the test's goroutine.
package lab
