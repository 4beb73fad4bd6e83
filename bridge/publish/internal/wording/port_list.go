package wording

import (
	"cmp"
	"slices"
	"strings"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/bridge/profile"
	"github.com/serialspan/serialspan/registry/naming"
)

// Ports returns the ports that are plugged in, and those that are unplugged.
func (v *Snapshot) Ports() (here, away []client.SerialPort) {
	for _, s := range v.Sticks {
		one := client.SerialPort{Candidate: s.Candidate}
		_, one.By = v.Policy.Choose(s.ForRules)
		switch {
		case one.By == "":
			one.By, one.Why, one.Next = v.whyNot(s.Candidate)
		case s.IsWithheld:
			one.Why, one.Next = whyWithheld, nextWithheld
		case s.IsUnasked:
			one.Why = whyUnasked
			one.Next = s.UnaskedNote().Next
		case s.IsNameLost:
			one.Why, one.Next = whyNameLost, nextNameLost(s)
		case s.Name == "":
			one.Why = "waiting a few seconds in case the stick that owns this name appears"
		default:
			one.Device = s.Name
			v.originsOf(s).FillSettings(&one)
			one.Access = PortAccess(s.Access)
		}
		if at := v.Policy.ChoiceOf(s.Candidate); at >= 0 && one.By == client.ByCommand && !v.Policy.Choices[at].Unpublished {
			v.adviseRule(&one, s, v.Policy.Choices[at])
		}

		if s.IsPluggedIn {
			here = append(here, one)
		} else {
			away = append(away, one)
		}
	}

	for _, c := range v.NotInDev {
		one := client.SerialPort{Candidate: c}
		one.Why, one.Next = v.Host.WhyUnusable(c)
		here = append(here, one)
	}

	SortPorts(here)
	return here, away
}

// NameOf returns the name of the port c, or "" if it has none.
func (v *Snapshot) NameOf(c profile.Candidate) string {
	at := slices.IndexFunc(v.Sticks, func(s Stick) bool { return s.Candidate == c })
	if at < 0 {
		return ""
	}
	return v.Sticks[at].Name
}

// SortPorts puts the ports on USB first, and sorts each group by path.
func SortPorts(all []client.SerialPort) {
	slices.SortFunc(all, func(a, b client.SerialPort) int {
		onUSB := func(p client.SerialPort) int { return min(len(p.Hardware.VID), 1) }
		return cmp.Or(onUSB(b)-onUSB(a), len(a.Path)-len(b.Path), strings.Compare(a.Path, b.Path))
	})
}

// whyNot returns why a port is not published, and what to do about it. by is SerialPort.By.
func (v *Snapshot) whyNot(c profile.Candidate) (by, why, next string) {
	why, next = v.Host.WhyUnusable(c)
	if why != "" {
		return "", why, next
	}
	if withheld := v.Policy.WhyWithheld(c); !withheld.IsZero() {
		return "", withheld.Cause, withheld.Next
	}
	next = "serialspan publish " + naming.ShellWord(c.ShortPath())
	if at := v.Policy.ChoiceOf(c); at >= 0 && v.Policy.Choices[at].Unpublished {
		return client.ByCommand, "it was removed by \"serialspan unpublish\"", next
	}
	next += " --name NAME"
	if v.Policy.Publish == profile.PublishListed {
		return client.ByPublish, "devices.publish is set to listed, and no rule matches it", next
	}
	return "", "it cannot be identified from its IDs", next + ", adding --kind zwave or --kind zigbee for a radio stick"
}
