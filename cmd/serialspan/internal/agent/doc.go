// Package agent implements the agent that runs on each host. It creates its parts from the configuration, runs
// them, and stops them in order. The parts provide the control API and the web UI.
//
//	mesh ──members──▶ registry ◀──devices── publisher ◀──sessions── mesh
//	  ▲                  │ resolve                                    ▲
//	  └──digests── registrysync                 attacher ──dial───────┘
//
// Each part is a subpackage with its own state, files and problems. A part uses only the parts above it in this
// list. The few calls in the other direction are callbacks that New passes.
//
//	settings        the configuration in use; maintain.go applies its changes
//	cluster         membership and communication with other members: mesh, registry, requests, secret
//	events          the journal of events
//	reachability    which members respond, and why the others do not
//	owner           the devices of this host
//	consumer        this host's use of devices: names, attachments, Home Assistant
//	health          the list of problems, and why a program waits
//	reports         sessions, traffic and events of a device
//	inspect         another host's problems and ports, for admins
//
// All parts may use package state, which writes files, and package metered, which limits traffic on metered
// links. A protocol between members is defined in the part that serves it.
//
// Agent has no lock over its parts. Locks are taken in the order esphome, settings, attachments, standby,
// cluster.Start, and then those of state files, mesh, registry and bridge.
//
// The parts have these files in the state directory:
//
//	cluster     identity, epoch, members, distant, dormant, forgotten, keys, removed   files of mesh.Store
//	            hubs.json                  the hub at each address of cluster.join
//	            registry.json              on a hub, the devices of the other members
//	            removal-audit.json         the members that ignore this admin's removals
//	            removal-delivery.json      this admin's removals that no hub or member has confirmed
//	            removal-progress.json      the members that may still admit a host that this host has removed
//	            board.json                 the board on which the identity was first used
//	            identity.from-another-machine             an identity that this host has set aside
//	            stand-in.json              an identity that stands in for a restored one
//	            cluster.secret             a copy, if the secret's own file cannot be written
//	events      events-v1                  events
//	reachability join-addresses.json       the member at each address of cluster.join
//	owner       names.json                 the names of this host's own sticks
//	            replaced.json              the adapters from which a rule has moved those names
//	            usb-buses.json             the bus number of each USB root hub
//	            published.json             ports published and unpublished by command
//	            published-options.json     those of their options that 0.2.0 does not support
//	            restrictions.json          rules with allow, and the sticks that they have matched
//	            access.json                whether the last valid configuration restricted access; settings writes it
//	            restricting-file.json      the path of that configuration file; settings writes it
//	            default-allow.json         the variable for devices.default_allow at that time; settings writes it
//	            last-valid-config.json     a copy of the last valid configuration and its profiles; settings writes it
//	            last-valid-config.stopped  empty; settings creates it at a clean stop
//	            tty-rules.json             the first stick of each rule with a tty number
//	            standby.json               hosts that keep this one from taking a gateway over
//	            zigbee.json                the state of the Zigbee assist, kept across a restart
//	            early-opens.json           the sessions whose first bytes were accepted with their OPEN, kept across a restart
//	            gateway-keys/HOST%3APORT   the key of an ESPHome device
//	            gateway-adapters.json      the USB adapters on ESPHome devices, which select their profiles
//	            modbus.running             empty; a clean stop removes it
//	            history/NAME.history       what a device with keep_history sent
//	consumer    opened.json                the device names that this host opened, with their stick and owner
//	            opened-holds.json          the last hold time of each device that an attachment has used
//	            attachments.json           attachments that an earlier release has stored, until the next change
//	            attachments-v2.json        attachments made by command
//	            attachment-links.json      the device of each PTY in the default directory
//	            terminals.json             links of PTYs, and the line settings that they show
//	            zwave.json                 the Z-Wave sticks with 16-bit node IDs, kept across a restart
//	            esphome.json               key and ports of devices in Home Assistant
//	            esphome-identities.json    the identity of each of those devices in Home Assistant
//
// Opens, resumes and status never wait for a write to these files. These operations do wait for the disk:
//
//   - Starting and stopping, removing a member, and rotating or accepting a cluster secret.
//   - Commands that store something. A crash before a rename has returned can lose the device's stored history.
//   - A change of rules or hardware that affects access restrictions, a stored history or the host's first Modbus
//     bus. Later changes wait behind it, including replugged sticks, so other hosts may show stale states. If the
//     write fails, a restriction still applies.
//   - Reading from that disk, or creating a PTY link on it.
//
// New opens the state directory and the UDP socket. Run starts everything and owns all goroutines. When Run
// returns, the goroutines have ended, and everything that New opened is closed.
package agent
