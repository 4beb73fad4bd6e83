// Package inventory decides which of a host's serial ports become devices, and what their names are. It
// recognises the hardware after replugs and restarts, and applies the rules, profiles and choices with
// package ruleset. Package access decides who may open each device. Package wording builds the user's lists and
// problems from Inventory.Snapshot.
//
// It has no lock, goroutine or channel. Package publish lists the ports, calls an Inventory under its own
// lock, runs the devices that Inventory.Wanted returns, and stores the result of Inventory.Saved.
//
// # Identifying sticks
//
// A stick is recognised by its USB IDs, interface and serial number. Many sticks have no unique serial
// number, and some are twins, which share a number. These sticks are recognised by their USB port. If
// such a stick vanishes from one port and a stick appears at another, they count as the same stick only
// under two conditions. The move must happen within the hold time, and no other stick of that model may
// have come or gone.
//
// Each tty on a USB interface counts as a separate stick. identity.go explains how they are distinguished.
//
// A bootloader counts as the board that was last in its USB port, if the board's profile lists it (bootloader.go).
//
// A returning stick counts as unplugged until udev has created the link in its rule (link_waits.go).
//
// A host remembers the twins that it has seen at its own ports. A twin on another host counts only while
// that host is alive. The registry shows both kinds as registry.Device.HasTwin. The name of a twin never
// follows it to another host.
//
// # Naming sticks
//
// A stick keeps its name, even across restarts, until its rule gives it a different name. A new profile
// changes the kind, but not the name.
//
// A name moves to a different stick only if the user asks for that, and only while the old stick is
// unplugged. The user asks with a publish command, or with a rule that has a literal name: "door", not
// "{{.Node}}-{{.Kind}}". A rule moves the name only to a stick that has no name yet. A template without
// the kind, such as "{{.Node}}-door", moves it only to a new stick of the same model, in the USB port of
// the rule's only adapter. replacement.go has the conditions.
//
// The host remembers from which sticks a rule has moved a name (succession.go). If one of them is plugged in
// beside the new stick, that is a problem until the user gives the name to either (predecessor.go).
//
// A stick with a unique serial number keeps its name when it comes from another host. This happens only
// once. It does not happen if a rule gives the stick a literal name, or if a program has opened the
// stick on this host. A member may send false data, so no other host must be able to rename a stick that
// is in use here. The stick also brings its age limits, and arrives closed if it was restricted (arrivals.go).
//
// A choice is what the user has decided with publish or unpublish. It overrides the rules, but only for
// the settings that it contains. The configuration always decides who may open a device. A command that gives
// only a tty cannot rename a device that programs have used (wrong_tty.go).
//
// Some sticks appear late after a start. So during the first settleTime, a stick that has not appeared
// yet cannot lose its name to another stick.
//
// A host that has lost its saved names takes them from its earlier registry entries, and withholds the
// sticks that it could confuse (lost_names.go).
//
// # A name's protection
//
// Each name has a record, which outlives its holder (name_record.go). After each change, the inventory
// compares the sticks' names with the records, so it does not matter how a name has moved. A new holder
// inherits the name's options and restrictions (inheritance.go). They are copied to the stick's choice and
// to the restrictions, which older releases read too. While a holder that a command has renamed is plugged
// in, the next one is not a replacement, and inherits only the age limits and the restrictions.
//
// The record also has the age limits, protocol and line settings that the name is expected to have. If the
// holder lacks one, that is a problem (protection.go), unless a command or an edit has named the setting
// (rule_edit.go), or a built-in radio profile has replaced another of its kind.
//
//   - A new holder's own options come before inherited ones. A known stick that gets a name only because of its tty number inherits
//     none. If they conflict with the new port, such as line settings for a raw gateway, it inherits only the age limits.
//   - A longer or missing age limit in either direction, a missing protocol, and any change of the line settings count as weaker.
//     A profile may replace the default 115200n81, and so may a rule whose match was just corrected.
//   - Adding, changing or deleting a key in the rule names that setting, and so do deleting the rule and "publish --clear".
//     Changing match, kind or profile does not.
//   - A generated name, such as "shed-serial-2", passes nothing on until a program has opened it for writing, or a command has
//     published it.
//   - Between hosts, only the loss of every allow list is reported, and nothing if the registry entry has no room for the settings.
//     If the stick has changed too, the first "accept" accepts the stick, and a second one the loss.
package inventory
