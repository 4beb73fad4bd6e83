// Package system has what differs between Unix and Windows and is needed all over the program: users,
// private files, the usual folders, error numbers and clocks.
// This package is part of the agent, and is not designed for use in other programs.
//
// # Rights on Windows
//
// File modes mean nothing there. A private file or folder has a protected access list instead, for SYSTEM,
// the administrators and, without elevation, its user. A process trusts the same accounts as owners. So the
// service, which runs as SYSTEM, trusts nothing that a process without elevation can change.
// Package mesh/internal/winrights makes these decisions, and this package asks Windows for the facts.
package system
