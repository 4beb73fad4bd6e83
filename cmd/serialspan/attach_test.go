package main

import (
	"strings"
	"testing"
)

// TestAttachWithEmptyFlags: a flag with an empty value resets its option, if the attachment exists.
func TestAttachWithEmptyFlags(t *testing.T) {
	agent := newAgentWithDevices()
	socket := serve(t, agent)
	for _, test := range []struct{ flags, want string }{
		{"--read-only=false", ""}, // it is new
		{"--read-only --gather 5ms", ""},
		{"--read-only=off", "read_only"},
		{"--group= --line= --busy= --max-clients 0 --gather= --answer-within= --assist=", "group,line,busy,max_clients,gather,answer_within,assist"},
	} {
		args := append([]string{"--socket", socket, "attach", "new", "--unix", "/run/new"}, strings.Fields(test.flags)...)
		r := command(t, "", args...)
		last := agent.Requests()[len(agent.Requests())-1]
		if r.code != 0 || last.Reset != test.want {
			t.Errorf("%s resets %q: %+v", test.flags, last.Reset, r)
		}
	}
}
