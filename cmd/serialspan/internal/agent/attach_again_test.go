package agent_test

import (
	"errors"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/bridge/profile"
	"github.com/serialspan/serialspan/tests/wait"
)

// storedAttachments returns the combined contents of both attachment state files.
func (f *loopbackFixture) storedAttachments() (text string) {
	for _, name := range []string{"attachments.json", "attachments-v2.json"} {
		content, _ := os.ReadFile(filepath.Join(f.dir, "state", name)) // either file may be missing
		text += string(content)
	}
	return text
}

// When a device is renamed across a restart, the reported problem explains how to update each attachment.
// Following that advice changes only the attachment's device name.
func TestAttachmentFollowsRename(t *testing.T) {
	config := base + "devices: {rules: [{match: {path: " + tty(t) + "}, name: lock}]}\n"
	filed := "attachments: [{device: lock, unix: $DIR/filed}]\n"
	f := newLoopbackFixture(t, config+filed)
	f.start()

	socket := client.File{Link: filepath.Join(f.dir, "kept")}
	f.attach(client.AttachmentSpec{Device: "lock", Unix: client.File{Link: socket.Link, Mode: 0o640}, Busy: profile.BusyShare, ReadOnly: true, Take: client.TakePolite})
	program, err := net.Dial("unix", socket.Link)
	if err != nil {
		t.Fatal(err)
	}
	defer program.Close()
	wait.Until(t, "the program has the device", func() bool { return f.Attachments()[1].State == client.AttachmentConnected })
	before := f.storedAttachments()

	f.stop()
	config = strings.Replace(config, "name: lock", "name: door", 1)
	f.write(config + filed)
	f.start()
	wait.Until(t, "the problem has the edit", f.showsProblem(`renamed to "door"`, `set "device: door" at $DIR/serialspan.yaml:5: attachments[0]`))

	for _, refused := range []struct{ device, link, next string }{
		{"door", "$DIR/filed", `set "device: door"`},
		{"other", "$DIR/kept", "serialspan detach " + f.Attachments()[1].ID},
	} {
		_, err := f.ctl.Attach(t.Context(), client.AttachmentSpec{Device: refused.device, Unix: client.File{Link: f.expand(refused.link)}})
		if !errors.Is(err, client.Exists) || !strings.Contains(err.Error(), f.expand(refused.next)) {
			t.Errorf("attach %s at %s: got %v, want Exists with the advice %q", refused.device, refused.link, err, refused.next)
		}
	}

	f.write(config + strings.Replace(filed, "lock", "door", 1))
	wait.Until(t, "the problem has the command", f.showsProblem(`renamed to "door"`, "serialspan attach door --unix $DIR/kept"))
	f.attach(client.AttachmentSpec{Device: "door", Unix: socket})
	if have := f.storedAttachments(); have != strings.Replace(before, `"lock"`, `"door"`, 1) || f.problem("renamed") != "" {
		t.Errorf("want only the device name changed, and no problem\nstored before: %s\nstored now: %s\nproblem: %s", before, have, f.problem("renamed"))
	}
}

// An attach request clears the options listed in Reset, and keeps the others.
func TestResetOptions(t *testing.T) {
	f := newLoopbackFixture(t, base)
	f.start()
	plain := client.AttachmentSpec{Device: "meter", Unix: client.File{Link: filepath.Join(f.dir, "meter")}}
	all := plain
	all.Busy, all.MaxClients, all.ReadOnly, all.Gather, all.Reset = profile.BusyShare, 3, true, client.Duration(time.Millisecond), "line"
	f.attach(all)

	left := map[string]bool{"busy": true, "max_clients": true, "read_only": true, "gather": true}
	for _, drops := range [][]string{{"line"}, {"read_only"}, {"busy", "max_clients"}, {"gather"}} {
		plain.Reset = drops[0]
		f.attach(plain)
		for _, key := range append(drops, "reset") {
			left[key] = false
		}
		for key, want := range left {
			if text := f.storedAttachments(); strings.Contains(text, `"`+key+`"`) != want {
				t.Errorf("after resetting %s, want %s present = %v in %s", plain.Reset, key, want, text)
			}
		}
	}

	plain.Reset = "device"
	if _, err := f.ctl.Attach(t.Context(), plain); !errors.Is(err, client.Invalid) {
		t.Errorf("reset of an unknown key: got %v, want Invalid", err)
	}
}
