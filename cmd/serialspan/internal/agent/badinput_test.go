package agent_test

import (
	"errors"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/mesh"
	"github.com/serialspan/serialspan/tests/wait"
)

// If an unrelated file occupies the path of a link, the agent leaves it alone and reports a problem. An attach
// command for such a path is refused.
func TestLinkPathOccupied(t *testing.T) {
	f := newLoopbackFixture(t, base+"attachments: [{device: one, pty: {link: $DIR/file}}, {device: two, pty: {link: $DIR/link}}, {device: three, pty: {link: $DIR/old}}]\n")
	file, link, old := filepath.Join(f.dir, "file"), filepath.Join(f.dir, "link"), filepath.Join(f.dir, "old")
	if err := errors.Join(os.WriteFile(file, []byte("mine"), 0o600), os.Symlink("/etc/hostname", link), os.Symlink("/dev/pts/99999", old)); err != nil {
		t.Fatal(err)
	}

	f.start()
	wait.Until(t, "the file is a problem", f.showsProblem("serialspan.yaml:4: attachments[0]: ", "$DIR/file", "move it or choose a different path"))
	wait.Until(t, "the link is a problem", f.showsProblem("serialspan.yaml:4: attachments[1]: ", "$DIR/link", "/etc/hostname"))
	wait.Until(t, "the link of an earlier run is replaced", func() bool {
		target, err := os.Readlink(old)
		return err == nil && target != "/dev/pts/99999" && strings.HasPrefix(target, "/dev/pts/")
	})

	_, err := f.ctl.Attach(t.Context(), client.AttachmentSpec{Device: "four", PTY: client.File{Link: file + "2"}})
	if err != nil {
		t.Error(err)
	}
	if err := os.WriteFile(filepath.Join(f.dir, "other"), []byte("mine"), 0o600); err != nil {
		t.Fatal(err)
	}
	if _, err := f.ctl.Attach(t.Context(), client.AttachmentSpec{Device: "four", PTY: client.File{Link: filepath.Join(f.dir, "other")}}); err == nil || !strings.Contains(err.Error(), "choose a different path") {
		t.Errorf("attach over an existing file: got %v, want advice to choose a different path", err)
	}

	f.stop()
	if data, err := os.ReadFile(file); err != nil || string(data) != "mine" {
		t.Errorf("read the existing file: got %q, %v; want it unchanged", data, err)
	}
	if target, err := os.Readlink(link); err != nil || target != "/etc/hostname" {
		t.Errorf("read the existing link: got %q, %v; want it unchanged", target, err)
	}
	if _, err := os.Lstat(old); err == nil {
		t.Error("the agent did not remove its own link")
	}
}

func TestTwoAgentsOneStateDirectory(t *testing.T) {
	f := newLoopbackFixture(t, base)
	f.start()
	second := *f
	err := second.make("this machine")
	if !errors.Is(err, mesh.ErrStoreInUse) || !strings.Contains(err.Error(), f.expand("$DIR/state")) || !strings.Contains(err.Error(), "give this agent a different node.state_dir") {
		t.Errorf("start a second agent: got %v, want ErrStoreInUse with the directory and advice", err)
	}
	if _, err := f.ctl.Status(t.Context()); err != nil {
		t.Errorf("status of the first agent: %v", err)
	}
}

// An agent creates a new identity if its state directory was copied from a different machine.
func TestCopiedStateDirectory(t *testing.T) {
	f := newLoopbackFixture(t, base)
	f.start()
	id := f.Status().ID
	if p := f.problem("identity"); p != "" {
		t.Errorf("unexpected problem on the first machine: %s", p)
	}

	f.stop()
	if err := f.make("another machine"); err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	if now := f.Status().ID; now == id {
		t.Error("the copy has the identity of the original")
	}
	if f.problem("the state directory came from another host", f.Status().ID.String()) == "" || !strings.Contains(f.log.String(), "copied from another host") {
		t.Errorf("want the copy reported in both status and log; problems: %v\nlog: %s", f.Status().Problems, f.log)
	}
}

func TestPortTaken(t *testing.T) {
	taken, err := net.ListenPacket("udp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer taken.Close()

	f := newLoopbackFixture(t, strings.Replace(base, "127.0.0.1:0", taken.LocalAddr().String(), 1))
	err = f.make("")
	if err == nil || !strings.Contains(err.Error(), taken.LocalAddr().String()) || !strings.Contains(err.Error(), "set mesh.listen to a free port") {
		t.Errorf("start on a port in use: got %v, want the address and advice to change mesh.listen", err)
	}

	// The state directory must be untouched, or a restart loop would keep rewriting the boot counter.
	if _, err := os.Lstat(filepath.Join(f.dir, "state")); err == nil {
		t.Error("the state directory was opened before the port")
	}

	// The failed agent has released the state directory.
	f.write(base)
	if err := f.make(""); err != nil {
		t.Fatal(err)
	}
	f.Close()
}

// A rule whose path is missing, is not a tty or cannot be opened is reported as a problem, which clears once the
// path is fixed.
func TestDevicePaths(t *testing.T) {
	f := newLoopbackFixture(t, base+"devices:\n  rules:\n    - {match: {path: $DIR/missing}, name: one}\n    - {match: {path: $DIR/plain}, name: two}\n    - {match: {path: /dev/null}, name: three}\n    - {match: {path: $DIR}, name: four}\n")
	if err := os.WriteFile(filepath.Join(f.dir, "plain"), nil, 0o600); err != nil {
		t.Fatal(err)
	}

	f.start()
	for _, want := range [][]string{
		{"serialspan.yaml:6: devices.rules[0].match.path: ", `"$DIR/missing" does not exist; plug the device in`},
		{"serialspan.yaml:7: devices.rules[1].match.path: ", `"$DIR/plain" is not a tty`},
		{"serialspan.yaml:9: devices.rules[3].match.path: ", `"$DIR" is a directory`},
		{"device three: ", "/dev/null"},
	} {
		wait.Until(t, "the problem is shown: "+want[1], f.showsProblem(want...))
	}

	if err := os.Symlink(tty(t), filepath.Join(f.dir, "missing")); err != nil {
		t.Fatal(err)
	}
	wait.Until(t, "the problem is gone", func() bool { return f.problem("devices.rules[0]") == "" })
}

// If two hosts have the same name and publish the same device name, both report the conflicts. Each device can
// still be resolved by NodeID.
func TestTwins(t *testing.T) {
	rules := "devices: {rules: [{match: {path: TTY}, name: stick}]}\n"
	a := newLoopbackFixture(t, base+strings.Replace(rules, "TTY", tty(t), 1))
	a.start()
	b := newLoopbackFixture(t, base+strings.Replace(rules, "TTY", tty(t), 1)+"cluster: {join: ['"+a.Status().Listen+"']}\n")
	secret, err := os.ReadFile(filepath.Join(a.dir, "cluster.secret"))
	if err == nil {
		err = os.WriteFile(filepath.Join(b.dir, "cluster.secret"), secret, 0o600)
	}
	if err != nil {
		t.Fatal(err)
	}
	b.start()

	for _, r := range []*loopbackFixture{a, b} {
		wait.Until(t, "the twin hosts are shown", r.showsProblem(`host name "garage": both`, "set node.name on one"))
		wait.Until(t, "the twin devices are shown", r.showsProblem(`device name "stick"`, "serialspan publish NAME --name OTHER"))
		for _, node := range []*loopbackFixture{a, b} {
			name := "stick@" + node.Status().ID.String()
			wait.Until(t, name+" is found", func() bool {
				found, err := r.Resolve(name)
				return err == nil && found.Device.NodeID == node.Status().ID
			})
		}
	}

	// A ping by name is ambiguous, but a ping by NodeID works.
	if _, err := a.ctl.Ping(t.Context(), "garage"); !errors.Is(err, client.Ambiguous) {
		t.Errorf("ping by name: got %v, want Ambiguous", err)
	}
	if _, err := a.ctl.Ping(t.Context(), "nobody"); !errors.Is(err, client.NotFound) {
		t.Errorf("ping an unknown host: got %v, want NotFound", err)
	}
	pong, err := a.ctl.Ping(t.Context(), b.Status().ID.String())
	if err != nil {
		t.Errorf("ping by NodeID: %v", err)
	} else if pong.ID != b.Status().ID || pong.RTT <= 0 || pong.Path != "direct" {
		t.Errorf("ping by NodeID: got %+v, want a direct response from %v with a positive RTT", pong, b.Status().ID)
	}

	paths, err := a.ctl.PathSizes(t.Context())
	if err != nil || len(paths) != 1 {
		t.Fatalf("PathSizes returned %+v, %v; want one path", paths, err)
	}
	if paths[0].ID != b.Status().ID {
		t.Errorf("the path leads to %v, want %v", paths[0].ID, b.Status().ID)
	}
	if paths[0].There != paths[0].Full || paths[0].Back != paths[0].Full {
		t.Errorf("the path is %+v, want full-size packets in both directions", paths[0])
	}
	if paths[0].Translated {
		t.Error("the loopback path is reported as translated")
	}
}
