package inventory

import (
	"cmp"
	"slices"
	"strings"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/bridge/profile"
	"github.com/serialspan/serialspan/registry/naming"
)

// Ports returns the ports that are plugged in, and those that are unplugged.
func (v *Inventory) Ports() (here, away []client.SerialPort) {
	for _, s := range v.sticks {
		one := client.SerialPort{Candidate: s.Candidate}
		_, one.By = v.policy.Choose(s.forRules())
		switch {
		case one.By == "":
			one.By, one.Why, one.Next = v.whyNot(s.Candidate)
		case v.withholds(s):
			one.Why, one.Next = whyWithheld, nextWithheld
		case v.isUnasked(s):
			one.Why = whyUnasked
			one.Next = v.unaskedNote(s).Next
		case s.isNameLost:
			one.Why, one.Next = whyNameLost, nextNameLost(s)
		case s.Name == "":
			one.Why = "waiting a few seconds in case the stick that owns this name appears"
		default:
			one.Device = s.Name
			v.policy.OriginsOf(s.forRules(), s.Path, s.Name).FillSettings(&one)
			one.Access = shownAccess(s.access)
		}
		if at := v.policy.ChoiceOf(s.Candidate); at >= 0 && one.By == client.ByCommand && !v.policy.Choices[at].Unpublished {
			v.adviseRule(&one, s, v.policy.Choices[at])
		}

		if s.isPluggedIn() {
			here = append(here, one)
		} else {
			away = append(away, one)
		}
	}

	for _, c := range v.notInDev {
		one := client.SerialPort{Candidate: c}
		one.Why, one.Next = v.config.Host.WhyUnusable(c)
		here = append(here, one)
	}

	SortPorts(here)
	return here, away
}

// SortPorts puts the ports on USB first, and sorts each group by path.
func SortPorts(all []client.SerialPort) {
	slices.SortFunc(all, func(a, b client.SerialPort) int {
		onUSB := func(p client.SerialPort) int { return min(len(p.Hardware.VID), 1) }
		return cmp.Or(onUSB(b)-onUSB(a), len(a.Path)-len(b.Path), strings.Compare(a.Path, b.Path))
	})
}

// whyNot returns why a port is not published, and what to do about it. by is SerialPort.By.
func (v *Inventory) whyNot(c profile.Candidate) (by, why, next string) {
	why, next = v.config.Host.WhyUnusable(c)
	if why != "" {
		return "", why, next
	}
	next = "serialspan publish " + naming.ShellWord(c.ShortPath())
	if at := v.policy.ChoiceOf(c); at >= 0 && v.policy.Choices[at].Unpublished {
		return client.ByCommand, "it was removed by \"serialspan unpublish\"", next
	}
	next += " --name NAME"
	if v.policy.Publish == profile.PublishListed {
		return client.ByPublish, "devices.publish is set to listed, and no rule matches it", next
	}
	return "", "it cannot be identified from its IDs", next + ", adding --kind zwave or --kind zigbee for a radio stick"
}
