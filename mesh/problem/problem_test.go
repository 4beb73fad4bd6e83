package problem_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/serialspan/serialspan/mesh/problem"
	"github.com/serialspan/serialspan/registry/naming"
)

func TestNew(t *testing.T) {
	type parts struct{ object, cause, next string }
	all := []parts{
		{"/etc/serialspan/serialspan.yaml:14: devices.rules[0]", "no serial port matches it", "plug the stick in, or correct the rule: `serialspan ports` lists the IDs"},
		{"attachment 127.0.0.1:4000", `for 31s, no device named "lock"`, "remove the attachment: serialspan detach 127.0.0.1:4000"},
		{"attachment [::]:4000", `for 23s, device "lock" is away: it is unplugged from node shed`, "plug it in there"},
		{"device lock", "the members' keys differ", "check allow in the device's rule and the members' names"},
		{"device lock", `the node's port is 19" long`, "shorten the device's cable"},
	}
	for _, odd := range []string{"/run/a; rm -rf b", "/run/it's; here", `/run/"; x`, "/run/a\n; b", "'; x", "x; '"} {
		all = append(all, parts{"attachment", fmt.Sprintf("no device named %q", odd), "remove it: serialspan detach " + naming.ShellWord(odd)})
	}
	for _, want := range all {
		p := problem.New(problem.DeviceBusy, want.object, want.cause+"; "+want.next)
		if have := (parts{p.Object, p.Cause, p.Next}); have != want {
			t.Errorf("New = %q\nwant %q", have, want)
		}
	}
}

// FuzzNew checks that New and String preserve a line, except for leading and trailing separators.
func FuzzNew(f *testing.F) {
	for _, line := range []string{"a: b; c", "a.yaml:1: key: b; c; d", `a: "; " b`, "a", ": ", "a: ; ", ""} {
		f.Add(line)
	}
	f.Fuzz(func(t *testing.T, line string) {
		p := problem.New(problem.DeviceBusy, "", line)
		have := p.String()
		if p.IsZero() != (line == "") || strings.Trim(have, ":; ") != strings.Trim(line, ":; ") {
			t.Errorf("New(%q) formats as %q (IsZero: %v), want the same text", line, have, p.IsZero())
		}
	})
}
