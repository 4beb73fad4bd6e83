package main

import (
	"path/filepath"
	"strings"
	"testing"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/control/controltest"
	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/mesh/problem"
)

// faultyAgent is an agent with the given status and nodes.
type faultyAgent struct {
	controltest.Agent
	status client.Status
	nodes  []client.Node
}

func (a *faultyAgent) Status() client.Status { return a.status }
func (a *faultyAgent) Nodes() []client.Node  { return a.nodes }

func TestWaitNamesTheCause(t *testing.T) {
	agent := newAgentWithDevices()
	healthy := serve(t, agent)
	outdated := serve(t, &faultyAgent{status: client.Status{Members: 1, ProblemDetails: []client.Problem{{Code: problem.SecretOutdated, Summary: "old secret", Next: "replace it"}}}})
	noHub := serve(t, &faultyAgent{nodes: []client.Node{{Name: "cloud", Hub: true, State: client.NodeKnown}}})

	for _, test := range []struct {
		socket, args string
		code         int
		want         string
	}{
		{healthy, "wait", 0, ""},
		{healthy, "wait garage-zwave --timeout 0", 0, ""},
		{healthy, "wait one garage-zwave two --timeout 1ms", 3, `"two": no such device`},
		{healthy, "wait meter@attic --timeout 1ms", 3, "attic is not known to be online"},
		{healthy, "wait --timeout=-1s", 2, "--timeout"},
		{healthy, "run garage-zwave --wait --take -- true", 2, "cannot be combined"},
		{healthy, "console garage-zwave --wait --take", 2, "cannot be combined"},
		{healthy + "x", "wait --timeout 1ms", 5, "timed out after 1ms: no agent at"},
		{outdated, "wait lock --timeout 1ms", 3, "possible cause: old secret; replace it"},
		{noHub, "wait lock --timeout 1ms", 3, "possible cause: hub cloud"},
		{noHub, "status", 0, "hosts that have not responded yet may have some"},
	} {
		r := command(t, "", append([]string{"--socket", test.socket}, strings.Fields(test.args)...)...)
		if r.code != test.code || !strings.Contains(r.err, test.want) {
			t.Errorf("%s: got %+v, want exit code %d and %q", test.args, r, test.code, test.want)
		}
		if test.socket == healthy && strings.Contains(r.err, "possible cause") {
			t.Errorf("%s: stderr is %q, want no possible cause from a healthy agent", test.args, r.err)
		}
	}

	if len(agent.Opened()) > 0 {
		t.Error("a device was opened")
	}
}

// attachedAgent is an agent with devices and one attachment.
type attachedAgent struct {
	*controltest.Agent
	attachment client.Attachment
}

func (a attachedAgent) Attachments() []client.Attachment { return []client.Attachment{a.attachment} }

func TestWaitIncludesTheSetupOfAttachments(t *testing.T) {
	const device = "garage-zwave"
	for name, test := range map[string]struct {
		attachment client.Attachment
		names      string
		code       int
	}{
		"no link yet":              {client.Attachment{Device: device, State: client.AttachmentWaiting, Unopened: true}, device, 3},
		"attached with its host":   {client.Attachment{Device: device + "@garage", State: client.AttachmentWaiting, Unopened: true}, device, 3},
		"no name":                  {client.Attachment{Device: device, State: client.AttachmentWaiting, Unopened: true}, "", 3},
		"set up":                   {client.Attachment{Device: device, State: client.AttachmentReady, Unopened: true}, device, 0},
		"a different device":       {client.Attachment{Device: "other", State: client.AttachmentWaiting, Unopened: true}, device, 0},
		"its program is waiting":   {client.Attachment{Device: device, State: client.AttachmentWaiting}, device, 0},
		"its device is not needed": {client.Attachment{Device: "other", State: client.AttachmentWaiting, Unopened: true, Error: "missing"}, "", 0},
	} {
		socket := serve(t, attachedAgent{newAgentWithDevices(), test.attachment})
		r := command(t, "", append([]string{"--socket", socket, "wait", "--timeout", "1ms"}, strings.Fields(test.names)...)...)
		if r.code != test.code {
			t.Errorf("%s: got %+v, want exit code %d", name, r, test.code)
		}
	}
}

func TestSecretShowWarnsOfOldFile(t *testing.T) {
	dir, secret := t.TempDir(), identity.SecretOf(identity.ClusterID{1}, 2, [32]byte{1})
	t.Setenv("SERIALSPAN_CLUSTER_SECRET_FILE", filepath.Join(dir, "secret"))
	if err := identity.WriteSecretFile(filepath.Join(dir, "secret"), secret); err != nil {
		t.Fatal(err)
	}
	for inUse, warns := range map[uint32]bool{1: false, 2: false, 3: true} {
		r := command(t, "", "secret", "show", "--socket", serve(t, &faultyAgent{status: client.Status{Key: &client.Key{Number: inUse}}}))
		if r.code != 0 || r.out != secret.Text()+"\n" || strings.Contains(r.err, "is outdated") != warns {
			t.Errorf("secret show with key %d in use: got %+v, want the secret and a warning = %v", inUse, r, warns)
		}
	}
}
