// Package profile defines the profiles and rules for the serial devices of a host.
// This package is part of the agent, and is not designed for use in other programs.
//
//   - A profile is what is known about a kind of device, found by its USB IDs and
//     strings: line settings, DTR and RTS, how old bytes may get, how to reset it.
//   - A rule is what a person wants for some devices: their name, who may open them,
//     what happens when a second consumer opens them.
//
// A rule overrides a profile. The package reads no file and opens no device. The profiles that come with
// SerialSpan are in package configs/profiles, which also reads the user's own profiles.
//
// # Which profile a device has
//
// A profile matches a device if one of its Matches does: all fields of the Match that are not empty must
// fit. If several profiles match, the most specific Match wins. Two matches are compared by the
// following properties, in order. At the first difference, the Match with the property wins:
//
//  1. it has a product text
//  2. it has a manufacturer text
//  3. it has a product ID; a vendor ID; an interface; a driver
//  4. its product text is longer ("Plus V2" wins over "Plus"); its manufacturer text is
//     longer
//  5. its profile is earlier in the list; Overlay puts those of users first
//
// The IDs of a bridge chip (CP210x 10c4:ea60, CH340 1a86:7523) don't say which device is behind the
// chip. A profile that matches only such IDs is Generic, and of kind "serial". Most sticks with such a
// chip have their own product text, which profiles match. A stick that still has the chip maker's text
// needs a rule.
//
// A profile whose name is a kind, such as "zwave", needs no Match. It is used if a rule
// gives that kind and nothing else is known of the device: a radio behind a bridge chip,
// or one that is not on USB. A radio kind also overrides a detected profile of a different kind,
// except for its line settings, DTR, RTS and recipes.
package profile
