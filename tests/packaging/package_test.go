package packaging

import (
	"errors"
	"fmt"
	"io"
	"os"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	"go.bug.st/serial"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/tests/internal/artifacts"
	"github.com/serialspan/serialspan/tests/internal/debian"
	"github.com/serialspan/serialspan/tests/internal/lab"
	"github.com/serialspan/serialspan/tests/internal/restart"
	"github.com/serialspan/serialspan/tests/wait"
)

// installedMachine is a Debian system on which the package is installed.
type installedMachine struct {
	*debian.Machine
	t *testing.T
}

// install installs or upgrades the package and returns how long that took.
func (m installedMachine) install(dist string) time.Duration {
	m.t.Helper()
	file := m.copyPackage(dist, "deb")
	began := time.Now()
	m.MustRun("apt-get", "install", "-qq", file)
	return time.Since(began)
}

// TestPackage installs the Debian package on two machines, upgrades both while an
// application uses a device, and removes it.
func TestPackage(t *testing.T) {
	network := lab.NewNetwork(t, "edge", "consumer")
	first, second := artifacts.Release(t, ""), artifacts.Release(t, "99.0.0")
	stick := lab.NewTTY(t)
	edge := installedMachine{debian.Start(t, network.Host("edge"), map[string]string{"/dev/ttyS9": stick.Path}), t}
	consumer := installedMachine{debian.Start(t, network.Host("consumer"), nil), t}
	t.Logf("installed in %v", edge.install(first))
	consumer.install(first)

	// Without a configuration, the unit must be enabled and starting it must not fail.
	if out, err := edge.Run("serialspan", "status"); err == nil || !strings.Contains(out, `create one with "serialspan init"`) {
		t.Errorf("status without a configuration = %q, %v; want an error that suggests serialspan init", out, err)
	}
	for _, check := range [][]string{{"systemctl", "is-enabled", "serialspan"}, {"systemctl", "start", "serialspan"}} {
		edge.MustRun(check[0], check[1:]...)
	}

	edge.MustRun("serialspan", "init", "--name", "edge")
	edge.Write("/etc/serialspan/serialspan.yaml", "node: {name: edge}\ncluster: {secret_file: cluster.secret}\n"+
		"devices: {publish: listed, rules: [{match: {path: /dev/ttyS9}, name: stick, line: 115200n81}]}\n")
	edge.MustRun("systemctl", "start", "serialspan")

	consumer.Copy(edge.Path("/etc/serialspan/cluster.secret"), "/etc/serialspan/cluster.secret")
	consumer.MustRun("chmod", "600", "/etc/serialspan/cluster.secret")
	consumer.Write("/etc/serialspan/serialspan.yaml", fmt.Sprintf("node: {name: consumer}\ncluster: {secret_file: cluster.secret, join: [%s]}\n", network.Host("edge").Addr))
	consumer.MustRun("mount", "-o", "remount,bind,rw", "/sys") // /sys is writable on a real host
	consumer.MustRun("systemctl", "start", "serialspan")
	wait.For(t, "the device", func() error {
		_, err := consumer.Client().Resolve(t.Context(), "stick")
		return err
	})

	testRights(t, consumer)
	testLockedPort(t, consumer, stick)
	testUpgrades(t, edge, consumer, stick, second)

	artifacts.CheckProgramSize(t, edge.Path("/usr/bin/serialspan"))
	score := regexp.MustCompile(`Overall exposure level for serialspan.service: (\S+)`).
		FindStringSubmatch(edge.MustRun("systemd-analyze", "security", "--no-pager", "serialspan"))
	if score == nil {
		t.Fatal("systemd-analyze printed no exposure level")
	}
	t.Logf("systemd-analyze security: %s", score[1])
	if exposure, err := strconv.ParseFloat(score[1], 64); err != nil || exposure > 5 {
		t.Errorf("exposure is %s, want at most 5", score[1])
	}

	testRemoval(t, edge)
}

// testRights checks that only members of the serialspan group can use the agent, that the unit's mounts are
// restricted, and that a reload does not restart the agent.
func testRights(t *testing.T, m installedMachine) {
	m.MustRun("useradd", "--groups", "serialspan", "member")
	m.MustRun("useradd", "stranger")
	m.MustRun("su", "member", "-c", "serialspan devices")
	if out, err := m.Run("su", "stranger", "-c", "serialspan devices"); err == nil || !strings.Contains(out, "group") {
		t.Errorf("devices as a user outside the group = %q, %v; want an error about the group", out, err)
	}
	before := m.MustRun("systemctl", "show", "--property=MainPID", "serialspan")
	mounts := m.MustRun("cat", "/proc/"+strings.TrimPrefix(strings.TrimSpace(before), "MainPID=")+"/mountinfo")
	if !regexp.MustCompile(` /sys/devices rw,`).MatchString(mounts) || !regexp.MustCompile(` /proc/sys ro,`).MatchString(mounts) {
		t.Errorf("want /sys/devices writable and /proc/sys read-only, got:\n%s", mounts)
	}
	m.MustRun("systemctl", "reload", "serialspan")
	if after := m.MustRun("systemctl", "show", "--property=MainPID", "--property=ActiveState", "serialspan"); after != before+"ActiveState=active\n" {
		t.Errorf("unit after a reload = %q, want it active with %q", after, before)
	}
}

// testLockedPort opens a PTY with go.bug.st/serial, which locks it with TIOCEXCL. The port must survive a restart
// and a crash of the service.
func testLockedPort(t *testing.T, m installedMachine, stick *lab.TTY) {
	const link = "/run/serialspan/locked"
	m.MustRun("serialspan", "attach", "stick", "--pty", link)
	defer m.MustRun("serialspan", "detach", link)
	node, err := os.Readlink(m.Path(link))
	if err != nil {
		t.Fatal(err)
	}
	port, err := serial.Open(m.Path(node), &serial.Mode{BaudRate: 115200})
	if err != nil {
		t.Fatal(err)
	}
	defer port.Close()
	_ = port.SetReadTimeout(time.Minute) // fails only for an invalid timeout

	for _, command := range []string{"is-active", "restart", "kill --signal=KILL"} {
		m.MustRun("systemctl", append(strings.Fields(command), "serialspan")...)
		wait.For(t, "the session after systemctl "+command, func() error {
			all, err := m.Client().Attachments(t.Context())
			if err != nil || len(all) != 1 || all[0].State != client.AttachmentConnected {
				return fmt.Errorf("attachments are %+v, %w", all, err)
			}
			return nil
		})

		got := make([]byte, 1)
		_ = stick.SetDeadline(time.Now().Add(wait.Limit))
		_, err1 := port.Write([]byte(command[:1]))
		_, err2 := io.CopyN(stick, stick, 1)
		_, err3 := port.Read(got)
		if err := errors.Join(err1, err2, err3); err != nil || got[0] != command[0] {
			t.Fatalf("echo after systemctl %s = %q, %v; want %q", command, got, err, command[:1])
		}
	}
}

// testUpgrades upgrades both agents and then crashes the consumer's, while a program keeps its PTY open. The
// consumer's upgrade must lose no data. The other two steps may lose data in flight, and must report a gap.
func testUpgrades(t *testing.T, edge, consumer installedMachine, stick *lab.TTY, dist string) {
	consumer.MustRun("serialspan", "attach", "stick", "--pty", "/run/serialspan/stick")
	link := consumer.Path("/run/serialspan/stick")
	node, err := os.Readlink(link)
	if err != nil {
		t.Fatal(err)
	}
	app := lab.OpenTTY(t, consumer.Path(node))
	wait.For(t, "the application's session", func() error {
		all, err := consumer.Client().Attachments(t.Context())
		if err != nil || all[0].State != client.AttachmentConnected {
			return fmt.Errorf("attachments are %+v, %w", all, err)
		}
		return nil
	})

	for _, step := range []struct {
		what string
		do   func()
		lost bool          // whether data may be lost
		most time.Duration // longest allowed interruption
	}{
		{"upgrade of the consumer", func() { consumer.install(dist) }, false, time.Second},
		{"upgrade of the owner", func() { edge.install(dist) }, true, time.Second},
		{"crash of the consumer", func() { consumer.MustRun("systemctl", "kill", "--signal=KILL", "serialspan") }, true, 5 * time.Second}, // includes systemd's restart delay
	} {
		_, _ = app.SetReadDeadline(time.Time{}), stick.SetDeadline(time.Time{}) // clear the deadlines that finish set
		s := &restart.Fixture{T: t, Device: stick, App: app, Link: link, Node: node, StopSending: make(chan struct{})}
		there, back := s.Traffic()
		began := time.Now()
		var took time.Duration
		silent := s.Restart(func() { step.do(); took = time.Since(began) })
		s.Finish()

		all, err := consumer.Client().Attachments(t.Context())
		if err != nil || len(all) != 1 {
			t.Fatalf("attachments = %+v, %v; want one", all, err)
		}
		t.Logf("%s in %v: %v without data, %d gaps, %d bytes lost", step.what, took, silent, all[0].Gaps, all[0].Lost)
		if step.lost != (all[0].Gaps > 0) || all[0].Gaps > 2 { // at most one gap in each direction
			t.Errorf("%s: %d gaps, want 1 or 2 if data may be lost (%t), and otherwise 0", step.what, all[0].Gaps, step.lost)
		}
		if silent > step.most {
			t.Errorf("%s: %v without data, want at most %v", step.what, silent, step.most)
		}
		for _, f := range []*restart.Numbers{there, back} {
			t.Logf("%s: %s", f.Way, f)
			if f.Doubled != 0 || f.Reordered != 0 {
				t.Errorf("%s: %s: %s, want none duplicated or reordered", step.what, f.Way, f)
			}
			if !step.lost && f.Missing() != 0 {
				t.Errorf("%s: %s: %s, want none missing", step.what, f.Way, f)
			}
		}
	}

	for _, m := range []installedMachine{edge, consumer} {
		if out := m.MustRun("serialspan", "version"); !strings.Contains(out, "99.0.0") {
			t.Errorf("version after the upgrade = %q, want 99.0.0", out)
		}
	}
}

// testRemoval checks that removing the package keeps the configuration, and that purging it leaves nothing behind.
func testRemoval(t *testing.T, m installedMachine) {
	m.MustRun("apt-get", "remove", "-qq", "serialspan")
	if out, err := m.Run("pgrep", "serialspan"); err == nil {
		t.Errorf("the agent is still running after the removal: %s", out)
	}
	m.MustRun("test", "-f", "/etc/serialspan/cluster.secret")
	m.MustRun("apt-get", "purge", "-qq", "serialspan")
	if out := m.MustRun("find", "/etc", "/usr", "/var/lib", "/run", "-name", "*serialspan*"); out != "" {
		t.Errorf("files left after the purge:\n%s", out)
	}
	if out := m.MustRun("systemctl", "--failed", "--no-legend"); out != "" {
		t.Errorf("failed units after the purge, want none:\n%s", out)
	}
}
