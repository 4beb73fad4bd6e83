// Package publish is the owner's side of the bridge. A Publisher finds the serial ports of
// this node, and decides by rules, profiles and choices which of them are devices, and
// which names these have. It runs the devices, gives them the session streams that the
// mesh accepted, and says what the registry shall show. Package internal/device runs one
// device with its port and its sessions.
// This package is part of the agent, and is not designed for use in other programs.
//
//	Discover, Watch ─▶ inventory ─▶ Spec ─▶ Device ─▶ OnDevices ─▶ registry
//	                                          ▲
//	a stream that the mesh accepted ─▶ Serve ─┘
//
// # Which stick is which
//
// A stick is recognised by its USB IDs, interface and serial number. Many sticks have no
// serial number of their own, and some are twins with the same number. These are
// recognised by their port. If such a stick vanishes at one port, and one appears at
// another, it counts as the same stick only within the hold time, and only if no other
// stick of that model has come or gone.
//
// Port paths keep their bus numbers across boots (bus_numbers.go). A device node belongs to the stick with
// its device number, whatever its name (discovery.go).
//
// Several ttys on one USB interface are several sticks; identity.go says how they differ.
//
// A bootloader counts as the board that was last in its USB port, if the board's profile lists it (bootloader.go).
//
// A returning stick counts as unplugged until udev has created the link in its rule (link_waits.go).
//
// A machine remembers the twins that it has seen at its own ports. A twin at another node
// counts while that node is alive. The registry shows both kinds as registry.Device.HasTwin,
// and no name follows such a stick to another node.
//
// # Which stick has a name
//
// A stick keeps its name, also over restarts, until its rule gives another name. A new
// profile does not change the name, although it changes the kind. The name
// goes to another stick only if a person wants it, and only while the old stick is
// unplugged. A person says so by Publisher.Publish, or by a rule with the literal name:
// "door", not "{{.Node}}-{{.Kind}}". A rule gives the name only to a stick that has none
// yet. A template without the kind, such as "{{.Node}}-door", gives it only to a new stick of the same
// model, in the USB port of the rule's only adapter. The new stick also gets the choice and the
// restrictions of the old one (replacement.go).
//
// A stick with a serial number of its own brings its name along when it comes from another
// node. This happens once. It does not happen if a rule gives the stick a literal name, or
// if somebody has opened the stick here. So no other node can take the name from a stick
// that is in use here: a member may lie.
//
// The choices that a person makes by Publish and Unpublish override the rules, but only for
// what a choice contains. Who may open a device is always decided by the configuration.
//
// After a start some sticks appear late. So for the first settleTime no name is taken from a
// stick that has not appeared yet.
//
// # Who may open a stick
//
// A restriction never lapses by itself. The machine remembers each rule that has the key allow, and the
// sticks that it has matched (restrictions.go). Such a stick stays within the rule's present list,
// whichever rule, profile or choice publishes it later. Only a person ends that: by removing the rule or
// its allow, or by a rule with allow that can match only this stick (access.go). A list that has become
// empty allows nobody. One that was always empty counts as no list. A stick without a list has
// Policy.DefaultAllow, of which nothing is remembered. A rule with a tty number cannot widen the access to a known
// stick other than its first one (tty_rules.go).
//
// # Goroutines
//
// Publisher.Run has goroutines that watch for changes of the hardware, and those of each
// device's Run. It joins them before it returns. Publisher.Serve runs on its caller's
// goroutine.
package publish
