package publish

import (
	"slices"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/bridge/internal/kernel/port"
	"github.com/serialspan/serialspan/bridge/profile"
	"github.com/serialspan/serialspan/bridge/publish/internal/ruleset"
)

// SkipNoTTY is the Candidate.Skip of a known USB stick for which the kernel has no tty. Its Path is in sysfs.
const SkipNoTTY = string(port.SkipNoTTY)

// withoutTTY lists the sticks that have no tty, if a profile, rule or choice matches them.
func (d *discovery) withoutTTY() (all []client.SerialPort) {
	for _, stick := range d.host.Unbound() {
		c, policy := d.asCandidates(stick.Candidate)[0], d.policy()
		_, hasProfile := profile.Find(policy.Profiles, c)
		if hasProfile || slices.ContainsFunc(ruleset.MatchesOf(policy), func(m profile.Match) bool { return m.Matches(c) }) {
			one := client.SerialPort{Candidate: c}
			one.Why, one.Next = whyNoTTY(stick)
			all = append(all, one)
		}
	}
	return all
}

// whyNoTTY returns the likely reason why a stick has no tty, and what to do about it.
func whyNoTTY(stick port.Unbound) (why, next string) {
	switch {
	case stick.IsBlocked:
		return "it has no tty because the kernel has not authorized it", "allow it in USBGuard, or write 1 to " + stick.Path + "/authorized"
	case stick.IsClaimed:
		return "it has no tty because a program has claimed it, such as brltty or a virtual machine",
			"stop that program (uninstall brltty unless you use a braille display), then unplug the stick and plug it in again"
	}
	load := "load its kernel module"
	if module := moduleOf(stick.Candidate); module != "" {
		load = "run \"modprobe " + module + "\" as root"
	}
	return "it has no tty, probably because its driver is missing or brltty has detached it",
		load + " on the host, or uninstall brltty unless you use a braille display, then unplug the stick and plug it in again"
}

// moduleOf returns the kernel module that usually drives a stick; "" if it is unknown.
func moduleOf(c port.Candidate) string {
	const communicationsClass = "02"
	if c.Class == communicationsClass {
		return "cdc_acm"
	}
	return map[string]string{"0403": "ftdi_sio", "067b": "pl2303", "10c4": "cp210x", "1a86": "ch341"}[c.VID]
}
