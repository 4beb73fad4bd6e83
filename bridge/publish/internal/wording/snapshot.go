// Package wording builds what the user reads about a host's serial ports: the list of ports, the problems, and
// the refusals of commands. It also finds the port that the user means by a word.
//
// It reads a Snapshot of the inventory. So it cannot change a name or an access, and needs no lock.
package wording

import (
	"github.com/serialspan/serialspan/bridge/profile"
	"github.com/serialspan/serialspan/bridge/publish/internal/access"
	"github.com/serialspan/serialspan/bridge/publish/internal/ruleset"
)

// Snapshot is a copy of what the inventory knows. It is not safe for concurrent use.
type Snapshot struct {
	Host   Host
	Policy *ruleset.Set
	Rules  []access.RuleState // by index; empty until the policy has been applied

	Sticks    []Stick             // including the unplugged ones, always sorted in the same way
	PluggedIn []profile.Candidate // the ports that are plugged in
	NotInDev  []profile.Candidate // the ports that the kernel knows, but that are missing from /dev
	Unnamed   []Unnamed
	Weakened  []Weakened // sorted by name
}

// Stick is a serial port that is or was plugged in on this host.
type Stick struct {
	access.Stick
	Name        string // may be empty
	Opened      bool   // it was opened under this name, or the name came from another host
	IsPublished bool   // the policy publishes it

	// These say why it has no device, although the policy publishes it.
	IsWithheld bool // because of publish.Config.OnlyKnown
	IsUnasked  bool // because of publish.Config.OnlyAsked
	IsNameLost bool // the host has lost its names, and could confuse it with another stick

	Access       access.Access
	RestrictedBy []int // the result of access.Guard.RestrictingRules, if it is plugged in
}

// Unnamed is a port whose rule does not yield a name.
type Unnamed struct {
	Path string
	Err  error
}

// Host holds the functions that read the state of the host.
type Host struct {
	// Exists reports whether a path is a tty now.
	Exists func(path string) bool
	// Look checks whether the port at a path could be opened, without opening it.
	Look func(path string) error
	// WhyUnusable returns why no agent can use a port, and what to do about it. why is empty if the port is usable.
	WhyUnusable func(profile.Candidate) (why, next string)
}

// ruleOf returns the index of the rule that applies to a stick, or -1 if there is none.
func (v *Snapshot) ruleOf(s Stick) int { return v.Policy.RuleFor(s.ForRules) }

// originsOf returns the layers from which a published stick gets its settings.
func (v *Snapshot) originsOf(s Stick) ruleset.Origins {
	return v.Policy.OriginsOf(s.ForRules, s.Path, s.Name)
}
