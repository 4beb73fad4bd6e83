// Package use manages one program's use of a device, from the program's open to its close. A Use finds
// the device, opens a session with its owner, resumes the session on new streams, and begins
// a new session when the old one is lost. The owner may be this host. Packages attach and
// client connect the programs.
// This package is part of the agent, and is not designed for use in other programs.
//
// A Use holds the session, and the mutex that its parts share. Its connector opens and serves the streams, its Lines
// control the UART, its longWait covers the time after the hold time, and its Exit describes a closed program's bytes.
//
// # States
//
//	            Resolve, Dial, OPEN ⇄ ACCEPT           stream broken
//	Waiting ────────────────────────────▶ Connected ───────────────▶ Holding
//	   │  ▲                                 │   ▲                      │   │
//	   │  └── session lost: a counted gap ──┤   └── Dial, resume ──────┘   │
//	   │                                    ▼                              │
//	   │                           Kicked: another consumer took           │
//	   │                           the device; asks again, politely        │
//	   └── hold without a stream ──▶ over: the program is hung up ◀────────┘
//
// "Politely" means with session.TakePolite, which does not take the device from its current user. A port that has stayed
// open through an outage therefore leaves the device to a program that has opened it meanwhile.
//
// With HangupNever, the end of the hold time begins a long wait instead; see longWait. So it does with HangupAuto, if
// the program loses nothing that it will not ask for again. Package bridge/internal/dialogue finds that out, and keeps a
// poller in step with its responses; see follower.
//
// The link for a session is created before the session begins. The program's bytes and settings
// wait in it in order, just as they do before a resume.
//
// Package bridge/use/internal/lifecycle decides whether a use tries again or ends, and has the table of all rules.
// The connector and Use.decide report to it, and carry out its decisions. Package bridge/use/internal/reporter words
// outages as incidents.
//
// # Stale bytes
//
// Bytes enter a use together with the time at which the program wrote them; see SendStamped and package
// bridge/internal/stream/age. The link sends that date with them, and the owner drops them if they are too old (dates.go).
// With an assist or an owner that checks no dates, this side checks their outage age instead (outage_age.go).
//
// # The UART
//
// A use remembers the UART settings that its program has requested: line settings, DTR, RTS and a break. It
// sends them again at the start of each new session. Lines.Control and Lines.Do send a change, Lines.Status
// returns the current state, and Options.OnEvent receives the owner's reports. Package bridge/internal/uart
// implements the rules, and builds the controls.
//
// # Modbus and radio sticks
//
// These have packages of their own below bridge/use/internal, which see a use only through a partPort:
//
//   - modbusclient splits a program's bytes into requests, if the owner says that the device is a Modbus bus.
//   - assist acknowledges a Z-Wave or Zigbee program's frames on this host, with Options.Assist.
//   - nodeids repeats a program's choice of 16-bit node IDs to a Z-Wave stick that may have lost power.
//
// # Restart
//
// If a use with Options.SurvivesRestart ends with ErrShutdown, it is suspended rather than closed. The
// owner receives no CLOSE, and holds the session. The next process passes the result of Save to
// Resume. Saved contains only what a lookup cannot provide. The device's kind and profile are read from the
// registry again, even if the session continues before the registry has them; see locator.
//
// # Goroutines
//
// Start runs a use's connector on one goroutine, which also reads the stream. One or two more detect pauses of
// the host. Each closed link has short-lived goroutines of its own, and a resumed use has one until it has
// found its device. Wait returns when all of them have ended.
package use
