// Package system hides the differences between Unix and Windows that affect the whole program: users,
// private files, standard folders, error numbers and clocks.
// This package is part of the agent, and is not designed for use in other programs.
//
// # Rights on Windows
//
// File modes have no effect on Windows. Instead, a private file or folder has a protected access list.
// It admits SYSTEM, the administrators and, if the process is not elevated, its user. A process trusts
// the same accounts as file owners. So the service, which runs as SYSTEM, trusts nothing that a process
// without elevation can change. Package mesh/internal/winrights makes these decisions, and this package
// makes the Windows calls.
package system
