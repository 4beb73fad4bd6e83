package wording

import (
	"strings"

	"github.com/serialspan/serialspan/bridge/profile"
	"github.com/serialspan/serialspan/mesh/problem"
	"github.com/serialspan/serialspan/registry/naming"
)

// Why a port is not published while publish.Config.OnlyKnown holds, and what to do about it.
const (
	whyWithheld  = "this host's disk comes from another board, so this may be a different stick"
	nextWithheld = "if the disk was moved here: serialspan accept --board"
)

// Why a port is not published while publish.Config.OnlyAsked holds.
const whyUnasked = "this app cannot tell whether a program on the host is using it"

// UnaskedNote returns a note that says how to publish a stick that has IsUnasked. It returns
// zero for other sticks.
func (s Stick) UnaskedNote() problem.Problem {
	if !s.IsPublished || !s.IsUnasked {
		return problem.Problem{}
	}
	return problem.Problem{
		Code: problem.NoteStickUnasked, Object: "port " + s.Path, Cause: "not published: " + whyUnasked,
		Next: "if it is unused, add this to the devices_rules option: " + appRule(s.ID()),
	}
}

// appRule returns a rule in the format of the Home Assistant app's options, with its match in quotes.
func appRule(m profile.Match) string {
	return "- {match: '" + strings.ReplaceAll(m.YAML(), "'", "''") + "'}"
}

// whyNameLost says why a stick with IsNameLost is not published.
const whyNameLost = "this host started without saved names, and cannot tell which of several sticks of this kind had which name"

func nextNameLost(s Stick) string {
	return "name it in a rule that matches only this stick, or run: serialspan publish " + naming.ShellWord(s.ShortPath()) + " --name NAME"
}

// LostNameProblems lists the plugged-in sticks that have IsNameLost.
func (v *Snapshot) LostNameProblems() (all []problem.Problem) {
	for _, s := range v.Sticks {
		if s.IsNameLost && s.IsPluggedIn {
			all = append(all, problem.Problem{
				Code: problem.DeviceNameUnknown, Object: "port " + s.Path, Cause: "not published: " + whyNameLost, Next: nextNameLost(s),
			})
		}
	}
	return all
}
