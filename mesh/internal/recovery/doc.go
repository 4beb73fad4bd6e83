// Package recovery reconnects a hub and its many members after a restart or an outage, without overloading the
// hub's link. It does nothing in a cluster below topology.CrowdSize.
//
// On the hub, Hub carries out the decisions of package reconnect. While a member is returning, the hub's probe
// responses to it have the flag Wait. On a site, Follower then leaves the reconnection to the hub. A site whose hub
// does not set the flag reconnects by itself, and so does a site that does not know the flag.
//
// Whichever side has new secrets or removals connects as soon as it has a path. Those that a hub had before its
// restart do not count as new, so a site that has missed them gets them at the start of its reconnection.
//
// Hub.Run owns all goroutines.
package recovery
