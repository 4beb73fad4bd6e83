package agent_test

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/bridge/profile"
)

// An attachment with options that version 0.1.0 does not support is left out of the file which that version reads,
// even if the option was added later. An entry with an unknown key is preserved but not started.
func TestKeptWithNewKeys(t *testing.T) {
	f := newLoopbackFixture(t, base)
	newer := f.putState("attachments-v2.json", `{"version": 2, "attachments": [{"device": "future", "tcp": "127.0.0.1:0", "password": "x", "user": 0}]}`)
	older := filepath.Join(filepath.Dir(newer), "attachments.json")
	f.start()

	f.attach(client.AttachmentSpec{Device: "plain", TCP: "127.0.0.1:0", Busy: profile.BusyWait, Assist: client.AssistZWave})
	f.attach(client.AttachmentSpec{Device: "shared", TCP: "127.0.0.1:0", Busy: profile.BusyShare})
	f.attach(client.AttachmentSpec{Device: "guarded", TCP: "127.0.0.1:0", From: "127.0.0.9"})
	meter := client.AttachmentSpec{Device: "meter", PTY: client.File{Link: filepath.Join(f.dir, "meter")}}
	f.attach(meter)

	read := func(file string) string {
		text, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		return string(text)
	}
	unrestricted := read(older)
	meter.ReadOnly = true
	f.attach(meter)

	for _, step := range []string{"restart", "crash between the two writes"} {
		f.stop()
		if text := read(older); strings.Count(text, `"device"`) != 1 || !strings.Contains(text, `"plain"`) {
			t.Errorf("the file for 0.1.0 contains %s, want only the plain attachment", text)
		}
		if step != "restart" {
			if err := os.WriteFile(older, []byte(unrestricted), 0o600); err != nil {
				t.Fatal(err)
			}
		}

		f.start()
		var have []string
		for _, a := range f.Attachments() {
			if have = append(have, a.Device); a.ReadOnly != (a.Device == "meter") {
				t.Errorf("after a %s: attachment is %+v, want only meter to be read-only", step, a)
			}
		}
		if slices.Sort(have); !slices.Equal(have, []string{"guarded", "meter", "plain", "shared"}) {
			t.Errorf("after a %s: the attachments are %v, want guarded, meter, plain and shared", step, have)
		}
	}

	if text := read(newer); !strings.Contains(text, "password") || !strings.Contains(text, "127.0.0.9") {
		t.Errorf("the version 2 file contains %s, want the password and from keys preserved", text)
	}
	if problems := strings.Join(f.Status().Problems, "\n"); !strings.Contains(problems, `attachment of "future": it was not started`) {
		t.Errorf("the problems are %s, want one about the attachment that was not started", problems)
	}
}
