// Package use is one application's use of a device, from its open to its close. A Use finds
// the device, opens a session with its owner, resumes the session on new streams, and begins
// a new session when the old one is lost. The owner may be this node. Packages attach and
// client provide the applications.
// This package is part of the agent, and is not designed for use in other programs.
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
//	   └── hold without a stream ──▶ over: the application is hung up ◀────┘
//
// "Politely" means session.TakePolite: it does not take the device from its holder.
//
// With HangupNever the end of the hold time begins a long wait instead; see longWait.
//
// Before there is a session, its link already exists. Bytes and settings from the
// application wait there in order, as they wait for a resume.
//
// Package bridge/internal/lifecycle decides whether a use tries again or ends. run.go reports each
// attempt to it, and carries out its decisions.
//
// # The UART
//
// A use remembers what its application wants of the UART: line settings, DTR, RTS and a break. Each
// new session begins by restating that. Control and Do send a wish, UART returns the present state,
// and Options.OnEvent gets the owner's reports. Package bridge/internal/uart has the rules, and makes
// the controls.
//
// # Modbus
//
// If the owner says that the device is a Modbus bus, a Program cuts the application's bytes into
// requests, and hands over only the answers that the application still waits for. A ModbusClient sends
// the requests of Modbus TCP. Package bridge/internal/modbus/consumer has their deadlines, and the
// handover on a PTY.
//
// # Assist
//
// With Options.Assist, all bytes pass one value that answers the application on this node: zwaveHost or
// zigbeeHost. It has its own state and lock.
//
// # Restart
//
// A use with Options.SurvivesRestart that ends by ErrShutdown is suspended, not closed: the
// owner gets no CLOSE and holds the session. The next process passes the result of Save to
// Resume. Saved has only what no lookup can tell. The kind and the profile of the device come from the
// registry again, also if the session goes on before the registry has them; see locator.
//
// # Goroutines
//
// Start runs a use on one goroutine, which is also the reader of the stream. A second one notices that
// the host stands still. A closed link has short ones of its own, and so has a resumed use until it has
// found its device. Wait returns when all have ended.
package use
