package journal

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/bridge/profile"
	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/registry"
	"github.com/serialspan/serialspan/registry/naming"
)

// gossipDelay is how long gossip may take to deliver all devices of a member that has come online.
const gossipDelay = time.Minute

func (s *snapshot) compareDevices(now View, at time.Time) (events []client.Event) {
	names, moved := map[place]bool{}, s.detectMoves(now)
	events = s.detectTakeovers(now)
	s.addMissedStates(now)
	wasUnconfirmed := s.unconfirmedFaults
	s.unconfirmedFaults = map[place]bool{}

	for _, d := range now.Devices {
		p := place{d.Owner, d.Device.Name}
		names[p] = true
		if !d.OwnerAlive {
			if before, known := s.devices[p]; known {
				before.Device.Silent = "" // a restarted agent forgets the silence, even if the device is still silent
				s.devices[p] = before
			}
			continue // compareNodes reports an offline owner
		}

		before, known := s.devices[p]
		isBackWithFault := known && before.Device.State == registry.StateAway && d.Device.State == registry.StateFault
		if isBackWithFault && !wasUnconfirmed[p] {
			s.unconfirmedFaults[p] = true // a device that has returned shows its old fault until its port is open
			continue
		}

		s.devices[p] = d
		e := client.Event{Node: nodeOf(d), Device: d.Device.Name, Within: s.possibleDelay(p, at)}
		if d.Version != before.Version {
			s.changedAt[p] = at
		}
		if from := moved[p]; from != "" {
			e.Kind = client.EventMoved
			e.Text = fmt.Sprintf("%s was moved from %s to %s", e.Device, from, e.Node)
		} else if known {
			e.Kind, e.Text, e.Wrong = describeChange(before, d)
		} else if s.isNewlyPublished(d, now, events, at) {
			e.Kind = client.EventPublished
			e.Text = fmt.Sprintf("%s has a new device, %s", e.Node, e.Device)
		}
		if e.Kind != "" && (e.Kind != client.EventTaken || e.Node != s.self) { // the owner reports its takeovers as incidents
			events = append(events, e)
		}
	}

	for p, d := range s.devices {
		if names[p] {
			continue
		}
		delay := s.possibleDelay(p, at)
		delete(s.devices, p)
		delete(s.changedAt, p)
		wasPresent := d.OwnerAlive && d.Device.State != registry.StateAway
		if wasPresent && s.isSettled(d, at) && d.Standby == nil {
			events = append(events, client.Event{
				Kind:   client.EventWithdrawn,
				Node:   nodeOf(d),
				Device: p.name,
				Within: delay,
				Text:   fmt.Sprintf("%s no longer publishes %s", nodeOf(d), p.name),
			})
		}
	}
	return events
}

// possibleDelay returns how long ago a change of a device may have happened, if it arrives now. After an
// interruption of the contact with the owner, the first version that arrives may be as old as that interruption.
func (s *snapshot) possibleDelay(p place, at time.Time) client.Seconds {
	n := s.nodes[p.owner]
	if n == nil || n.cutFrom.IsZero() || at.Sub(n.cutUntil) >= gossipDelay || s.changedAt[p].After(n.cutUntil) {
		return 0
	}
	return client.Seconds(at.Sub(n.cutFrom))
}

// isNewlyPublished reports whether d, which the previous update did not have, is really a new device.
// It is not if it has only arrived late, was taken over in events, or is being renamed.
func (s *snapshot) isNewlyPublished(d registry.Status, now View, events []client.Event, at time.Time) bool {
	if d.Device.State == registry.StateAway || !s.isSettled(d, at) {
		return false
	}
	return !isTakenOver(d, events) && !hasTwoNames(d, now.Devices)
}

// addMissedStates handles the devices that have both appeared and failed since the previous update. It
// records their last usable state as the previous state, so that the failure produces an event. It
// skips gateways with standby, which are away on all hosts but one.
func (s *snapshot) addMissedStates(now View) {
	for _, d := range now.LastUsable {
		p := place{d.Owner, d.Device.Name}
		_, isKnown := s.devices[p]
		if isKnown || !d.OwnerAlive || d.Standby != nil {
			continue
		}
		if slices.ContainsFunc(now.Devices, func(o registry.Status) bool { return place{o.Owner, o.Device.Name} == p }) {
			s.devices[p] = d
		}
	}
}

func nodeOf(d registry.Status) string { return cmp.Or(d.OwnerName, d.Owner.Short()) }

// isSettled reports whether the previous update had all devices of d's owner. Only then does an added
// or a missing device produce an event. For an unknown host, gossipDelay counts from the start of this
// agent.
func (s *snapshot) isSettled(d registry.Status, at time.Time) bool {
	if d.Owner == s.selfID && d.Standby == nil { // a gateway with standby depends on what other hosts publish
		return s.hasOwnList
	}
	since := s.began
	if n := s.nodes[d.Owner]; n != nil {
		since = n.since
	}
	return at.Sub(since) >= gossipDelay
}

// stickIdentity returns the part of the hardware description that stays the same when the stick moves
// to another port. ok is false if a different stick may have the same values.
func stickIdentity(d registry.Status) (h registry.Hardware, ok bool) {
	h = d.Device.Hardware
	h.Port = ""
	h.Path = ""
	return h, d.Device.HasUniqueSerial()
}

// detectMoves returns the devices whose stick was previously on a different host, each with the name of
// that host.
func (s *snapshot) detectMoves(now View) (moved map[place]string) {
	at := map[registry.Hardware][]registry.Status{} // the places where each stick is plugged in
	for _, d := range now.Devices {
		if h, ok := stickIdentity(d); ok && d.Device.State != registry.StateAway {
			at[h] = append(at[h], d)
		} else if ok && at[h] == nil {
			at[h] = nil
		}
	}

	moved = map[place]string{}
	sticks := map[registry.Hardware]identity.NodeID{}
	for h, places := range at {
		before, known := s.sticks[h]
		if known {
			sticks[h] = before
		}
		if len(places) != 1 { // unplugged, or two sticks have the same serial number
			continue
		}

		d := places[0]
		sticks[h] = d.Owner
		if known && before != d.Owner {
			from := s.self
			if n := s.nodes[before]; n != nil {
				from = n.name
			}
			moved[place{d.Owner, d.Device.Name}] = from
		}
	}

	s.sticks = sticks
	return moved
}

// describeChange describes how a device whose owner is online has changed. kind is "" if there is
// nothing to report.
func describeChange(before, now registry.Status) (kind client.EventKind, text string, wrong bool) {
	name := now.Device.Name
	node := nodeOf(now)
	was := before.Device.State
	is := now.Device.State
	isGateway := profile.IsGateway(now.Device.Hardware.Path)
	isUsable := is != registry.StateAway && is != registry.StateFault
	hasOtherUser := !now.Device.User.IsZero() && !before.Device.User.IsZero() && now.Device.User != before.Device.User

	switch {
	case isGateway && is == registry.StateAway && was != registry.StateAway:
		cause := registry.Detail(now.Device.Detail).WithoutHeld()
		next := "check the gateway's power and network"
		if g, _ := profile.ParseGateway(now.Device.Hardware.Path); g.ESPHome { // it may be running, and refuse the key or the port
			next = "\"serialspan status\" on " + node + " shows the next step"
		}
		return client.EventUnplugged, fmt.Sprintf("%s on %s has lost its gateway: %s; %s", name, node, cause, next), true
	case isGateway && was == registry.StateAway && isUsable:
		return client.EventBack, fmt.Sprintf("%s on %s has reconnected to its gateway", name, node), false
	case is == registry.StateAway && was != registry.StateAway:
		text = fmt.Sprintf("%s was unplugged from %s", name, node)
		if before.UserName != "" {
			text += ", while " + before.UserName + " was using it"
		}
		return client.EventUnplugged, text + "; plug it back in, or into another host", true
	case is == registry.StateFault && was != registry.StateFault:
		return client.EventFault, fmt.Sprintf("%s on %s cannot be used: %s", name, node, now.Device.Detail), true
	case now.Device.Silent != "" && before.Device.Silent == "":
		return client.EventSilent, fmt.Sprintf("%s on %s is silent: %s; check its power and cable, or try: serialspan replug %s",
			name, node, now.Device.Silent, naming.ShellWord(name)), true
	case was == registry.StateAway && is != registry.StateAway:
		return client.EventBack, fmt.Sprintf("%s was plugged back into %s", name, node), false
	case was == registry.StateFault && is != registry.StateFault:
		return client.EventBack, fmt.Sprintf("%s on %s can be used again", name, node), false
	case now.Device.Silent == "" && before.Device.Silent != "":
		return client.EventBack, fmt.Sprintf("%s on %s is no longer silent", name, node), false
	case hasOtherUser && !registry.Detail(before.Device.Detail).IsShared():
		return client.EventTaken, fmt.Sprintf("%s took %s from %s",
			cmp.Or(now.UserName, now.Device.User.Short()), name, cmp.Or(before.UserName, before.Device.User.Short())), false
	}
	return "", "", false
}

// compareNames returns an event for each name that several devices now share, but did not share before.
func (s *snapshot) compareNames(now View) (events []client.Event) {
	places := map[string][]string{}
	for _, d := range now.Devices {
		if d.Conflict {
			places[d.Device.Name] = append(places[d.Device.Name], nodeOf(d))
		}
	}
	shared := map[string]bool{}
	for _, name := range slices.Sorted(maps.Keys(places)) {
		shared[name] = true
		if !s.conflicts[name] {
			events = append(events, client.Event{Kind: client.EventConflict, Device: name, Wrong: true, Text: fmt.Sprintf(
				"%d devices have the name %s, on %s; rename one on its host: serialspan publish %s --name OTHER",
				len(places[name]), name, listNames(places[name]), naming.ShellWord(name))})
		}
	}
	s.conflicts = shared
	return events
}

// detectTakeovers returns an event for each gateway with standby that a different host has taken over.
func (s *snapshot) detectTakeovers(now View) (events []client.Event) {
	activeHosts := map[[2]string]registry.Status{}
	for _, d := range now.Devices {
		if d.Standby == nil || d.Conflict {
			continue
		}
		key := [2]string{d.Standby.Name, d.Standby.Address}
		before, known := s.activeHosts[key]
		if d.Device.State == registry.StateAway {
			continue
		}

		activeHosts[key] = d
		if known && before.Owner != d.Owner {
			text := fmt.Sprintf("%s took over the gateway for %s from %s", nodeOf(d), d.Device.Name, nodeOf(before))
			events = append(events, client.Event{Kind: client.EventMoved, Node: nodeOf(d), Device: d.Device.Name, Text: text})
		}
	}

	for key, before := range s.activeHosts { // keep old entries: during a takeover, there may be no host that publishes the device
		if _, has := activeHosts[key]; !has && len(activeHosts) < maxDevices {
			activeHosts[key] = before
		}
	}
	s.activeHosts = activeHosts
	return events
}

// isTakenOver reports whether events includes a takeover of the device.
func isTakenOver(d registry.Status, events []client.Event) bool {
	return d.Standby != nil && slices.ContainsFunc(events, func(e client.Event) bool { return e.Kind == client.EventMoved && e.Device == d.Device.Name })
}
