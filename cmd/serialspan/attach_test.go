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

// TestAttachWithEmptyFlags: a flag with an empty value resets its option.
func TestAttachWithEmptyFlags(t *testing.T) {
	agent := newAgentWithDevices()
	socket := serve(t, agent)
	for _, test := range []struct{ flags, want string }{
		{"--read-only=false", "read_only"},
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

// TestAttachHangup: "outage" is sent like any other value, and "auto" resets it.
func TestAttachHangup(t *testing.T) {
	agent := newAgentWithDevices()
	socket := serve(t, agent)
	for _, test := range []struct {
		flag      string
		want      client.Hangup
		wantReset string
	}{{"outage", client.HangupOutage, ""}, {"auto", "", "hangup"}} {
		r := command(t, "", "--socket", socket, "attach", "meter@attic", "--tcp", "127.0.0.1:7001", "--hangup", test.flag)
		last := agent.Requests()[len(agent.Requests())-1]
		if r.code != 0 || strings.Contains(r.err, "hangup") || last.Hangup != test.want || last.Reset != test.wantReset {
			t.Errorf("the request has hangup %q and resets %q, want %+v, exit 0 and no hint; result: %+v", last.Hangup, last.Reset, test, r)
		}
	}
}
