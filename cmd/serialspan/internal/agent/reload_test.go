package agent_test

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/bridge/profile"
	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/registry"
	"github.com/serialspan/serialspan/tests/wait"
)

func (f *loopbackFixture) deviceNames() []string {
	var names []string
	for _, d := range f.Devices() {
		names = append(names, d.Name)
	}
	return names
}

// TestReload edits the configuration of a running agent. New rules and attachments apply immediately, and
// attachments created by command are kept. Changes that need a restart are reported, and an invalid file has no
// effect.
func TestReload(t *testing.T) {
	first, second := tty(t), tty(t)
	f := newLoopbackFixture(t, base+"devices: {rules: [{match: {path: "+first+"}, name: one}]}\nattachments: [{device: one, pty: {link: $DIR/one}}, {device: gone, pty: {link: $DIR/gone}}]\n")
	f.start()
	wait.Until(t, "the device is published", func() bool { return slices.Equal(f.deviceNames(), []string{"one"}) })
	if _, err := f.ctl.Attach(t.Context(), client.AttachmentSpec{Device: "one", PTY: client.File{Link: filepath.Join(f.dir, "byhand")}}); err != nil {
		t.Fatal(err)
	}

	wait.Until(t, "the links are there", func() bool {
		for _, name := range []string{"one", "gone", "byhand"} {
			if _, err := os.Stat(filepath.Join(f.dir, name)); err != nil {
				return false
			}
		}
		return true
	})
	kept, err := os.Readlink(filepath.Join(f.dir, "one"))
	if err != nil {
		t.Fatal(err)
	}

	f.write(base + "devices: {rules: [{match: {path: " + first + "}, name: one}, {match: {path: " + second + "}, name: two}]}\n" +
		"attachments: [{device: two, pty: {link: $DIR/two}}, {device: one, pty: {link: $DIR/one}}]\n")
	want := []string{"two two file", "one one file", "one byhand command"}
	wait.Until(t, "the attachments are those of the new file", func() bool { return slices.Equal(f.attachments(), want) })
	wait.Until(t, "both devices are published", func() bool { return slices.Equal(f.deviceNames(), []string{"one", "two"}) })
	if now, _ := os.Readlink(filepath.Join(f.dir, "one")); now != kept {
		t.Errorf("the unchanged attachment's PTY is %s, want it to stay %s", now, kept)
	}
	if _, err := os.Lstat(filepath.Join(f.dir, "gone")); err == nil {
		t.Error("the link of a removed attachment still exists")
	}

	// An invalid file has no effect, and is reported until it is fixed.
	f.write(base + "devices: {rulez: []}\nattachments: []\n")
	wait.Until(t, "the mistake is shown", f.showsProblem("$DIR/serialspan.yaml:4: devices.rulez: unknown key", "stays in use"))
	if have := f.attachments(); !slices.Equal(have, want) {
		t.Errorf("after an invalid file, the attachments are %v; want %v", have, want)
	}
	if err := os.Remove(f.file); err != nil {
		t.Fatal(err)
	}
	wait.Until(t, "the missing file is shown", f.showsProblem("no configuration", "stays in use"))

	// Rename a valid file into place. It contains a change that needs a restart.
	next := filepath.Join(f.dir, "next")
	text := f.expand(strings.Replace(base, "127.0.0.1:0", "127.0.0.1:51999", 1) + "attachments: [{device: one, pty: {link: $DIR/one}}]\n")
	if err := os.WriteFile(next, []byte(text), 0o644); err != nil {
		t.Fatal(err)
	}
	if err := os.Rename(next, f.file); err != nil {
		t.Fatal(err)
	}
	wait.Until(t, "what takes a restart is said", f.showsProblem("$DIR/serialspan.yaml:2: mesh.listen: changed; restart the agent to apply it"))
	if p := f.problem("stays in use"); p != "" {
		t.Errorf("problem remains after the file was fixed: %s", p)
	}
	wait.Until(t, "the devices are withdrawn", func() bool { return len(f.deviceNames()) == 0 })
	if have, want := f.attachments(), []string{"one one file", "one byhand command"}; !slices.Equal(have, want) {
		t.Errorf("the attachments are %v, want %v", have, want)
	}
	if !strings.Contains(f.log.String(), "restart the agent to apply mesh.listen") {
		t.Errorf("the log does not ask for a restart:\n%s", f.log)
	}

	f.write(base + "attachments: []\n")
	wait.Until(t, "nothing takes a restart any more", func() bool { return f.problem("restart the agent") == "" && len(f.attachments()) == 1 })
}

// A reload applies changes to devices.publish, labels and custom profiles, without disturbing sessions on devices
// that remain published.
func TestReloadPolicy(t *testing.T) {
	meter := `profiles: [{name: my-meter, title: Meter, match: [{vid: "ffff", pid: "0001"}], kind: KIND, sources: ["here"]}]`
	text := strings.Replace(base, "name: garage,", "name: garage, labels: {zone: ZONE},", 1) + "devices: {publish: PUBLISH, profiles_dir: $DIR/profiles}\n"
	f := newLoopbackFixture(t, "")
	put := func(zone, publish, kind string) {
		t.Helper()
		if err := os.WriteFile(filepath.Join(f.dir, "profiles", "meter.yaml"), []byte(strings.Replace(meter, "KIND", kind, 1)), 0o644); err != nil {
			t.Fatal(err)
		}
		f.write(strings.NewReplacer("ZONE", zone, "PUBLISH", publish).Replace(text))
	}

	if err := os.Mkdir(filepath.Join(f.dir, "profiles"), 0o755); err != nil {
		t.Fatal(err)
	}
	put("garage", "all", "meter")
	f.ttys = []profile.Candidate{
		{Path: tty(t), Hardware: registry.Hardware{VID: "0658", PID: "0200", Port: "1-1"}},
		{Path: tty(t), Hardware: registry.Hardware{VID: "ffff", PID: "0001", Port: "1-2"}},
		{Path: tty(t), Hardware: registry.Hardware{VID: "ffff", PID: "0002", Port: "1-3"}},
	}
	f.start()
	wait.Until(t, "all are published", func() bool {
		return slices.Equal(f.deviceNames(), []string{"garage-meter", "garage-serial", "garage-zwave"})
	})
	wait.Until(t, "its port is open", f.available("garage-zwave"))

	raw, err := f.ctl.OpenPort(t.Context(), "zone=garage,kind=zwave", client.PortOptions{})
	if err != nil {
		t.Fatal(err)
	}
	defer raw.Close()
	same := func() bool {
		all := f.Sessions()
		return len(all) > 0 && all[0].Resumed == 0 && all[0].Gaps == 0
	}

	put("shed", "known", "clock")
	wait.Until(t, "the device that nothing knows is withdrawn, and a profile is another", func() bool {
		return slices.Equal(f.deviceNames(), []string{"garage-clock", "garage-zwave"})
	})
	wait.Until(t, "the labels are others", func() bool {
		d, err := f.Resolve("zone=shed,kind=zwave")
		return err == nil && d.Device.Name == "garage-zwave"
	})
	if !same() {
		t.Errorf("the session was disturbed: %+v", f.Sessions())
	}

	put("shed", "listed", "clock")
	wait.Until(t, "nothing is listed", func() bool { return len(f.deviceNames()) == 0 })
	put("shed", "known", "clock")
	wait.Until(t, "they are back", func() bool { return len(f.deviceNames()) == 2 })

	// Change only the profile. The configuration is rewritten with the same content.
	put("shed", "known", "meter")
	wait.Until(t, "the profile alone has changed", func() bool { return slices.Contains(f.deviceNames(), "garage-meter") })
	if p := f.problem("restart the agent"); p != "" {
		t.Errorf("these changes must not need a restart, but status reports: %s", p)
	}
}

// The agent reloads when its file is updated like a Kubernetes ConfigMap: serialspan.yaml links to
// ..data/serialspan.yaml, and the ..data symlink is replaced atomically.
func TestReloadSwappedLink(t *testing.T) {
	f := newLoopbackFixture(t, "")
	put := func(folder, text string) {
		t.Helper()
		if err := os.Mkdir(filepath.Join(f.dir, folder), 0o755); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(filepath.Join(f.dir, folder, "serialspan.yaml"), []byte(f.expand(base+text)), 0o644); err != nil {
			t.Fatal(err)
		}
		if err := os.Symlink(folder, filepath.Join(f.dir, "..data_tmp")); err != nil {
			t.Fatal(err)
		}
		if err := os.Rename(filepath.Join(f.dir, "..data_tmp"), filepath.Join(f.dir, "..data")); err != nil {
			t.Fatal(err)
		}
	}

	put("..1", "cluster: {secret_file: $DIR/cluster.secret}\nattachments: [{device: a, pty: {link: $DIR/a}}]\n")
	if err := os.Remove(f.file); err != nil {
		t.Fatal(err)
	}
	if err := os.Symlink("..data/serialspan.yaml", f.file); err != nil {
		t.Fatal(err)
	}
	f.start()

	for i, name := range []string{"b", "c"} {
		put([]string{"..2", "..3"}[i], "cluster: {secret_file: $DIR/cluster.secret}\nattachments: [{device: "+name+", pty: {link: $DIR/"+name+"}}]\n")
		wait.Until(t, "attachment "+name+" is there", func() bool { return slices.Equal(f.attachments(), []string{name + " " + name + " file"}) })
	}
}

// If a command and the configuration use the same path, the first attachment keeps it. The second is reported as a
// conflict, and is created once the path is free.
func TestAttachmentPathConflict(t *testing.T) {
	f := newLoopbackFixture(t, base)
	f.start()
	link := filepath.Join(f.dir, "x")
	made, err := f.ctl.Attach(t.Context(), client.AttachmentSpec{Device: "one", PTY: client.File{Link: link}})
	if err != nil {
		t.Fatal(err)
	}

	f.write(base + "attachments: [{device: two, pty: {link: $DIR/x}}]\n")
	wait.Until(t, "the conflict is shown", f.showsProblem("$DIR/serialspan.yaml:4: attachments[0]: ", `for "one", created from the command line`))

	if _, err := f.ctl.Detach(t.Context(), "one"); err != nil {
		t.Fatal(err)
	}
	if have, want := f.attachments(), []string{"two x file"}; !slices.Equal(have, want) {
		t.Errorf("after detach of %s: %v, want %v", made.ID, have, want)
	}
	if _, err := os.Readlink(link); err != nil {
		t.Error(err)
	}

	// A configured attachment that is detached by command stays detached until its entry changes.
	if _, err := f.ctl.Detach(t.Context(), link); err != nil {
		t.Fatal(err)
	}
	f.write(base + "# only a comment\nattachments: [{device: two, pty: {link: $DIR/x}}, {device: three, pty: {link: $DIR/y}}]\n")
	wait.Until(t, "the new one is there", func() bool { return slices.Equal(f.attachments(), []string{"three y file"}) })
}

// A host that is not in a rule's allow list is refused, and the refusal is reported. Adding the host takes effect
// on reload.
func TestAllow(t *testing.T) {
	other := identity.FromSeed([32]byte{9}).ID().String()
	rule := "devices: {rules: [{match: {path: " + tty(t) + "}, name: one, allow: [WHO]}]}\n"
	f := newLoopbackFixture(t, base+"cluster: {nodes: {friend: "+other+"}}\n"+strings.Replace(rule, "WHO", "friend", 1))
	f.start()
	wait.Until(t, "the device is published", func() bool { return slices.Equal(f.deviceNames(), []string{"one"}) })

	open := func() error {
		raw, err := f.ctl.OpenPort(t.Context(), "one", client.PortOptions{})
		if err == nil {
			raw.Close()
		}
		return err
	}
	wait.Until(t, "a stranger is refused", func() bool { return errors.Is(open(), client.Refused) })

	if _, err := f.ctl.Attach(t.Context(), client.AttachmentSpec{Device: "one", PTY: client.File{Link: filepath.Join(f.dir, "one")}}); err != nil {
		t.Fatal(err)
	}
	app, err := os.OpenFile(filepath.Join(f.dir, "one"), os.O_RDWR|syscall.O_NOCTTY|syscall.O_NONBLOCK, 0)
	if err != nil {
		t.Fatal(err)
	}
	wait.CloseIfHung(t, "the PTY", app)
	if _, err := app.Read(make([]byte, 1)); err == nil {
		t.Error("the refused program was not hung up")
	}
	_ = app.Close()

	wait.Until(t, "the attachment says why", func() bool {
		all := f.Attachments()
		return len(all) == 1 && strings.Contains(all[0].Error, `"one" may not be opened by host `+f.Status().ID.String())
	})
	if x, all := f.Attachments()[0], f.Status().Problems; x.State == client.AttachmentReady || !hasProblem(all, "^attachment .*denied access") {
		t.Errorf("the attachment is %s and the problems are %q; want it not ready, and the denial reported", x.State, all)
	}
	if !strings.Contains(f.log.String(), `level=WARN msg="open refused, access is not allowed" device=one`) {
		t.Errorf("the owner did not log the refusal:\n%s", f.log)
	}

	f.write(base + strings.Replace(rule, "WHO", f.Status().ID.String(), 1))
	wait.Until(t, "this node may open it now", func() bool { return open() == nil })
}
