package agent_test

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/serialspan/serialspan/bridge/client"
)

// An unprivileged member of the control group can manage their own attachments. They cannot listen on privileged
// ports, change other users' attachments or administer the cluster.
func TestMembersOfGroup(t *testing.T) {
	if dir := os.Getenv("SERIALSPAN_TEST_OTHER_USER"); dir != "" {
		memberOfGroup(t, client.New(client.Config{Socket: filepath.Join(dir, "s")}), dir)
		return
	}

	f := newShared(t, "attachments: [{device: filed, pty: {link: $DIR/filed}}]\n")
	state := filepath.Join(f.dir, "state")
	kept := `[{"device": "kept", "tcp": "127.0.0.1:1022", "user": 65534}]`
	if err := errors.Join(os.Mkdir(state, 0o700), os.WriteFile(filepath.Join(state, "attachments.json"), []byte(kept), 0o600)); err != nil {
		t.Fatal(err)
	}

	f.start()
	if p := f.problem("127.0.0.1:1022", "user 65534 may not listen on a port below 1024"); p == "" {
		t.Errorf("the problems are %q, want the stored privileged port to be refused", f.Status().Problems)
	}

	f.attach(client.AttachmentSpec{Device: "roots", PTY: client.File{Link: filepath.Join(f.dir, "roots", "tty")}, Ephemeral: true})
	// Use an unseeded random address, so that concurrent test runs do not collide.
	f.attach(client.AttachmentSpec{Device: "low", TCP: fmt.Sprintf("127.%d.%d.%d:1023", rand.N(256), rand.N(256), 1+rand.N(254))})
	runAsNobody(t, "SERIALSPAN_TEST_OTHER_USER="+f.dir)

	for _, want := range []string{"filed filed file", "roots roots/tty ephemeral"} {
		if have := f.attachments(); !slices.Contains(have, want) {
			t.Errorf("the attachments are %v, want %s among them", have, want)
		}
	}
	if _, err := f.ctl.Detach(t.Context(), "theirs"); err != nil {
		t.Errorf("detach another user's attachment as root: %v", err)
	}
}

func memberOfGroup(t *testing.T, ctl *client.Client, dir string) {
	link := func(name string) client.File { return client.File{Link: filepath.Join(dir, name)} }
	refused := func(what string, err error, parts ...string) {
		t.Helper()
		if !errors.Is(err, client.Refused) || !strings.Contains(err.Error(), "run it as root") {
			t.Errorf("%s: got %v, want Refused with advice to run it as root", what, err)
		}
		for _, part := range parts {
			if err != nil && !strings.Contains(err.Error(), part) {
				t.Errorf("%s: %v, want %q in it", what, err, part)
			}
		}
	}

	for _, request := range []client.AttachmentSpec{{Device: "x", TCP: "127.0.0.1:1021"}, {Device: "x", RFC2217: "localhost:1021"}} {
		_, err := ctl.Attach(t.Context(), request)
		refused("a port of root's", err, "below 1024", "1024 or higher")
	}
	_, err := ctl.Attach(t.Context(), client.AttachmentSpec{Device: "x", USB: link("theirs/usb")})
	refused("a virtual USB stick", err, "only root and the agent's user")

	_, err = ctl.Detach(t.Context(), "filed")
	refused("detach what the file has", err, "serialspan.yaml:4: attachments[0]")
	_, err = ctl.Detach(t.Context(), "roots")
	refused("detach what root made", err, "created from the command line by user 0")
	_, err = ctl.Attach(t.Context(), client.AttachmentSpec{Device: "filed", PTY: link("filed"), Take: client.TakeForce})
	refused("make another's anew", err)
	_, err = ctl.Attach(t.Context(), client.AttachmentSpec{Device: "roots", PTY: client.File{Link: link("roots/tty").Link, Mode: 0o666}})
	refused("give another's a mode", err)

	// Repeating another user's attach request returns the existing attachment unchanged.
	if a, err := ctl.Attach(t.Context(), client.AttachmentSpec{Device: "roots", PTY: link("roots/tty")}); err != nil || a.Origin != client.OriginEphemeral {
		t.Errorf("repeat root's attachment: got %+v, %v; want it to stay ephemeral", a, err)
	}

	for _, name := range []string{"mine", "theirs"} {
		if _, err := ctl.Attach(t.Context(), client.AttachmentSpec{Device: name, PTY: link("theirs/" + name)}); err != nil {
			t.Error(err)
		}
	}
	if _, err := ctl.Detach(t.Context(), "mine"); err != nil {
		t.Error(err)
	}

	if _, err := ctl.RotateSecret(t.Context(), client.RotateRequest{}); !errors.Is(err, client.Refused) {
		t.Errorf("rotate the secret: got %v, want Refused", err)
	}
	if _, err := ctl.RemoveNode(t.Context(), "garage"); !errors.Is(err, client.Refused) {
		t.Errorf("remove a node: got %v, want Refused", err)
	}
}
