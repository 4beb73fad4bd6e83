// Package publish is the owner's side of the bridge. A Publisher finds the serial ports of this host.
// Rules, profiles and choices determine which of the ports become devices, and what their names are. The
// Publisher runs the devices, passes them the session streams that the mesh has accepted, and reports
// their state for the registry. Package internal/device runs a single device with its port and its
// sessions.
// This package is part of the agent, and is not designed for use in other programs.
//
//	Discover, Watch ─▶ inventory ─▶ Spec ─▶ Device ─▶ OnDevices ─▶ registry
//	                                          ▲
//	a stream that the mesh accepted ─▶ Serve ─┘
//
// # Names and access
//
// Package internal/inventory decides which stick a name means. Package internal/access decides who may open it.
//
// Port paths keep their bus numbers across boots (bus_numbers.go). A device node belongs to the stick with
// its device number, whatever its name (discovery.go).
//
// # Goroutines
//
// Publisher.Run starts goroutines that watch for hardware changes, and it runs each device. It waits for
// all these goroutines before it returns. Publisher.Serve runs on its caller's goroutine.
package publish
