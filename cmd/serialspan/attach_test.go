package main

import (
	"context"
	"strings"
	"testing"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/control/controltest"
)

// keepingAgent reports every attachment as a persistent one that an earlier command created.
type keepingAgent struct{ *controltest.Agent }

func (a keepingAgent) Attach(ctx context.Context, spec client.AttachmentSpec) (client.Attachment, error) {
	at, err := a.Agent.Attach(ctx, spec)
	at.Origin = client.OriginCommand
	return at, err
}

// Passing --ephemeral for an existing persistent attachment prints a warning but succeeds, so that scripts can
// continue.
func TestEphemeralForKeptAttachment(t *testing.T) {
	socket := serve(t, keepingAgent{newAgentWithDevices()})
	r := command(t, "", "--socket", socket, "attach", "garage-zwave", "--unix", "/run/zwave", "--ephemeral")
	if r.code != 0 || !strings.Contains(r.err, "--ephemeral has no effect") {
		t.Errorf("attach --ephemeral: got %+v, want exit 0 and a warning that the flag has no effect", r)
	}
}

// TestAttachWithEmptyFlags: a flag with an empty value resets its option, if the attachment exists.
func TestAttachWithEmptyFlags(t *testing.T) {
	agent := newAgentWithDevices()
	socket := serve(t, agent)
	for _, test := range []struct{ flags, want string }{
		{"--read-only=false", ""}, // the attachment does not exist yet
		{"--read-only --gather 5ms", ""},
		{"--read-only=off", "read_only"},
		{"--group= --line= --busy= --max-clients 0 --gather= --answer-within= --assist=", "group,line,busy,max_clients,gather,answer_within,assist"},
	} {
		args := append([]string{"--socket", socket, "attach", "new", "--unix", "/run/new"}, strings.Fields(test.flags)...)
		r := command(t, "", args...)
		last := agent.Requests()[len(agent.Requests())-1]
		if r.code != 0 || last.Reset != test.want {
			t.Errorf("%s resets %q, want %q and exit 0; result: %+v", test.flags, last.Reset, test.want, r)
		}
	}
}

func TestAttachNamesHangupNever(t *testing.T) {
	socket := serve(t, newAgentWithDevices())
	for _, test := range []struct {
		args string
		want bool
	}{
		{"meter@attic --pty /run/a", true},
		{"meter@attic --pty /run/b --hangup never", false},
		{"meter@attic --pty /run/c --hangup replug", false},
		{"meter@attic --unix /run/d", false},
		{"meter@attic --tcp 127.0.0.1:7001", true},
		{"meter@attic --rfc2217 127.0.0.1:7002", false},
		{"meter@attic --modbus 127.0.0.1:7003", false},
		{"garage-zwave --tcp 127.0.0.1:7004", false},
		{"garage-zwave --pty /run/e", false},
	} {
		r := command(t, "", append([]string{"--socket", socket, "attach"}, strings.Fields(test.args)...)...)
		if got := strings.Contains(r.err, "--hangup never"); r.code != 0 || got != test.want {
			t.Errorf("attach %s: got %+v, want exit 0, and a hint: %v", test.args, r, test.want)
		}
	}
}
