// Package agent is one node. It makes its parts from the configuration, runs them, and stops them in
// order. It serves the control API and the web UI from them.
//
//	mesh ──members──▶ registry ◀──devices── publisher ◀──sessions── mesh
//	  ▲                  │ resolve                                    ▲
//	  └──digests── registrysync                 attacher ──dial───────┘
//
// Each part is a package below this one, with its own state, files and problems. It uses only the parts above
// it in this list. The few calls in the other direction are functions that New passes.
//
//	settings        the configuration in use; maintain.go applies its changes
//	cluster         this member, and how it speaks with the others: mesh, registry, requests, secret
//	events          the journal of events
//	reachability    which members answer, and why the others don't
//	owner           the devices of this host
//	consumer        this host's use of devices: names, attachments, Home Assistant
//	health          the list of problems, and why a program waits
//	reports         sessions, traffic and events of a device
//	inspect         another host's problems and ports, for admins
//
// All parts may use package state, which writes files, and package metered, which spares lines that are
// paid by the byte. A protocol between members lives in the part that answers it.
//
// Agent has no lock over its parts. Locks are taken in the order esphome, settings, attachments, standby,
// cluster.Start, and then those of state files, mesh, registry and bridge.
//
// The parts have these files in the state directory:
//
//	cluster     identity, epoch, members, distant, dormant, forgotten, keys, removed   files of mesh.Store
//	            hubs.json                  the hub at each address of cluster.join
//	            removal-audit.json         the members that ignore this admin's removals
//	            board.json                 the board on which the identity was first used
//	            identity.from-another-machine             an identity that this host has set aside
//	            stand-in.json              an identity that stands in for a restored one
//	            cluster.secret             a copy, if the secret's own file cannot be written
//	events      events-v1                  events
//	reachability join-addresses.json       the member at each address of cluster.join
//	owner       names.json                 the names of this machine's own sticks
//	            usb-buses.json             the bus number of each USB root hub
//	            published.json             ports published and unpublished by command
//	            published-options.json     their options that 0.2.0 lacks
//	            restrictions.json          rules with allow, and the sticks that they have matched
//	            access.json                whether the last valid configuration restricted access; settings writes it
//	            restricting-file.json      the path of that configuration file; settings writes it
//	            tty-rules.json             the first stick of each rule with a tty number
//	            standby.json               hosts that keep this one from taking a gateway over
//	            zigbee.json                the assist of Zigbee sticks, over a restart
//	            modbus.running             empty; a clean stop removes it
//	            history/NAME.history       what a device with keep_history sent
//	consumer    opened.json                names that this machine opened, with stick and node
//	            attachments.json           attachments made by command
//	            attachments-v2.json        those of them that 0.1.0 must not start
//	            terminals.json             links of PTYs, and the line settings that they show
//	            esphome.json               key and ports of devices in Home Assistant
//	            esphome-identities.json    how Home Assistant knows each of them
//
// New opens the state directory and the UDP socket. Run starts everything and owns all
// goroutines. When it returns, they have ended, and what New opened is closed.
package agent
