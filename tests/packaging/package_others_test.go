package packaging

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/tests/internal/artifacts"
	"github.com/serialspan/serialspan/tests/internal/debian"
	"github.com/serialspan/serialspan/tests/internal/lab"
	"github.com/serialspan/serialspan/tests/internal/restart"
	"github.com/serialspan/serialspan/tests/wait"
)

// copyPackage copies the release's package of a format to the machine, and returns its path there.
func (m installedMachine) copyPackage(dist, format string) string {
	m.t.Helper()
	found, err := filepath.Glob(filepath.Join(dist, "*."+format))
	if err != nil || len(found) != 1 {
		m.t.Fatalf("%s packages = %v, %v; want one", format, found, err)
	}
	m.Copy(found[0], "/root/serialspan."+format)
	return "/root/serialspan." + format
}

// joinOwner starts an agent with a stick on host, and joins the machine to it as a user would. It then attaches
// the stick, opens the PTY and starts traffic.
func (m installedMachine) joinOwner(host *lab.Host, enable string) *restart.Fixture {
	t := m.t
	t.Helper()
	s, secret := &restart.Fixture{T: t, Device: lab.NewTTY(t), StopSending: make(chan struct{})}, lab.NewSecret(t)
	s.Edge = lab.StartAgent(t, host, "edge", secret, lab.Settings{"devices": lab.Device("stick", s.Device.Path)})

	m.Copy(secret, "/root/secret")
	m.MustRun("chmod", "600", "/root/secret")
	join := []string{"join", host.Addr.String(), "--name", "consumer", "--secret-file", "/root/secret"}
	if out := m.MustRun("serialspan", join...); !strings.Contains(out, "\n  "+enable+"\n") {
		t.Errorf("join does not offer %q:\n%s", enable, out)
	}
	m.MustRun("rm", "/etc/serialspan/serialspan.yaml")
	if out := m.MustRun("serialspan", append(join, "--start")...); !strings.Contains(out, "consumer") {
		t.Errorf("join --start shows no status:\n%s", out)
	}

	wait.For(t, "the device", func() error {
		_, err := m.Client().Resolve(t.Context(), "stick")
		return err
	})
	m.MustRun("serialspan", "attach", "stick", "--pty", "/run/serialspan/stick")
	s.Link = m.Path("/run/serialspan/stick")
	var err error
	if s.Node, err = os.Readlink(s.Link); err != nil {
		t.Fatal(err)
	}

	s.App = lab.OpenTTY(t, m.Path(s.Node))
	wait.For(t, "the application's session", func() error {
		all, err := m.Client().Attachments(t.Context())
		if err != nil || all[0].State != client.AttachmentConnected {
			return fmt.Errorf("attachments are %+v, %w", all, err)
		}
		return nil
	})
	s.Traffic()
	return s
}

// wantUpgraded stops the traffic, and checks that no data was lost and that the new version is running.
func (m installedMachine) wantUpgraded(s *restart.Fixture) {
	m.t.Helper()
	s.Finish()
	for _, f := range []*restart.Numbers{s.There, s.Back} {
		if f.Missing() != 0 {
			m.t.Errorf("%s: %s, want none missing", f.Way, f)
		}
		if f.Doubled != 0 {
			m.t.Errorf("%s: %s, want none duplicated", f.Way, f)
		}
		if f.Reordered != 0 {
			m.t.Errorf("%s: %s, want none reordered", f.Way, f)
		}
		if f.Torn != 0 {
			m.t.Errorf("%s: %s, want none torn", f.Way, f)
		}
	}

	if status, err := m.Client().StatusAnswer(m.t.Context()); err != nil || status.Version != "99.0.0" || len(status.Problems) > 0 {
		m.t.Errorf("after the upgrade: version %q, problems %q, %v; want 99.0.0 and no problems", status.Version, status.Problems, err)
	}
}

// TestAlpinePackage installs, upgrades and removes the .apk by unpacking it and running its scripts, as apk would.
// The machine uses BusyBox and Debian's OpenRC instead of systemd.
func TestAlpinePackage(t *testing.T) {
	t.Parallel()
	network := lab.NewNetwork(t, "edge", "consumer")
	first, second := artifacts.Release(t, ""), artifacts.Release(t, "99.0.0")
	m := installedMachine{debian.StartOpenRC(t, network.Host("consumer")), t}
	unpack := func(dist string) {
		m.MustRun("sh", "-ec", "rm -rf /root/apk; mkdir /root/apk; tar --ignore-zeros --warning=none -C /root/apk -xzf "+m.copyPackage(dist, "apk"))
	}
	const copyFiles = "cp -a --remove-destination /root/apk/etc /root/apk/usr /"

	unpack(first)
	if info := m.MustRun("cat", "/root/apk/.PKGINFO"); strings.Contains(info, "systemd") || strings.Count(info, "\n") != strings.Count(info, " = ") {
		t.Errorf("want no systemd, and a key in each line of\n%s", info)
	}
	if out := m.MustRun("find", "/root/apk", "-path", "*systemd*", "-o", "-path", "*sysusers*"); out != "" {
		t.Errorf("the package contains systemd files, want none:\n%s", out)
	}

	m.MustRun("sh", "-ec", "/root/apk/.pre-install; "+copyFiles+"; /root/apk/.post-install")
	for _, command := range [][]string{{"serialspan", "status"}, {"rc-service", "serialspan", "start"}} {
		if out, err := m.Run(command[0], command[1:]...); err == nil || !strings.Contains(out, `create one with "serialspan init"`) {
			t.Errorf("%v without a configuration = %q, %v; want an error that suggests serialspan init", command, out, err)
		}
	}

	s := m.joinOwner(network.Host("edge"), "rc-update add serialspan default && rc-service serialspan start")
	m.MustRun("useradd", "--groups", "serialspan", "member")
	m.MustRun("setpriv", "--reuid=member", "--regid=member", "--init-groups", "serialspan", "devices")
	t.Logf("restart: %v without data", s.Restart(func() { m.MustRun("rc-service", "serialspan", "restart") }))
	s.Restart(func() { m.MustRun("rc-service", "serialspan", "reload") })

	unpack(second)
	t.Logf("upgrade: %v without data", s.Restart(func() { m.MustRun("sh", "-ec", copyFiles+"; /root/apk/.post-upgrade") }))
	m.wantUpgraded(s)

	_, _ = s.App.SetReadDeadline(time.Time{}), s.Device.SetDeadline(time.Time{})
	s.StopSending = make(chan struct{})
	s.Traffic()
	t.Logf("crash: %v without data", s.Restart(func() { m.MustRun("sh", "-c", "kill -KILL $(cat /run/openrc/options/serialspan/child_pid)") }))
	s.Finish()

	m.MustRun("rc-service", "serialspan", "stop")
	_ = s.App.SetReadDeadline(time.Now().Add(20 * time.Second))
	if n, err := s.App.Read(make([]byte, 1)); err == nil || os.IsTimeout(err) {
		t.Errorf("after a stop the application reads %d bytes, %v, want to be hung up", n, err)
	}
	if out, err := m.Run("serialspan", "status"); err == nil || !strings.Contains(out, `"rc-service serialspan start"`) || !strings.Contains(out, `"tail /var/log/serialspan.log"`) {
		t.Errorf("status after a stop = %q, %v; want an error with the OpenRC start and log commands", out, err)
	}

	// Each stop ends the keeper, and its supervisor must respawn it every time.
	for start := 1; start <= 12; start++ {
		status := m.MustRun("sh", "-ec", "rc-service serialspan start; serialspan status --json; rc-service serialspan stop")
		if strings.Contains(status, "agent-service-manager") {
			t.Fatalf("after start %d, the agent has no keeper: %s", start, status)
		}
	}

	m.PowerOff()
	m.PowerOn()
	m.MustRun("test", "-c", "/run/serialspan/stick")

	m.MustRun("/root/apk/.pre-deinstall")
	if out, err := m.Run("pgrep", "--full", "serialspan"); err == nil {
		t.Errorf("processes still running after the removal: %s", out)
	}
	if out := m.MustRun("rc-update", "show"); strings.Contains(out, "serialspan") {
		t.Errorf("the service is still in a runlevel after the removal:\n%s", out)
	}
}

// TestRPM installs, upgrades and removes the .rpm with rpm, under Debian's systemd. rpm does not
// know Debian's packages, so it must ignore the dependency.
func TestRPM(t *testing.T) {
	t.Parallel()
	network := lab.NewNetwork(t, "edge", "consumer")
	first, second := artifacts.Release(t, ""), artifacts.Release(t, "99.0.0")
	m := installedMachine{debian.Start(t, network.Host("consumer"), nil), t}
	install := func(dist string) {
		m.MustRun("rpm", "--upgrade", "--nodeps", m.copyPackage(dist, "rpm"))
	}
	install(first)
	if out := m.MustRun("rpm", "--query", "--requires", "serialspan"); !strings.Contains(out, "systemd >= 246") {
		t.Errorf("the package's requirements lack systemd >= 246:\n%s", out)
	}

	s := m.joinOwner(network.Host("edge"), "systemctl enable --now serialspan")
	t.Logf("upgrade: %v without data", s.Restart(func() { install(second) }))
	m.wantUpgraded(s)
	m.MustRun("rpm", "--verify", "--nodeps", "serialspan")

	m.MustRun("rpm", "--erase", "serialspan")
	if out, err := m.Run("pgrep", "serialspan"); err == nil {
		t.Errorf("the agent is still running after the removal: %s", out)
	}
	m.MustRun("test", "-f", "/etc/serialspan/cluster.secret")
	if out := m.MustRun("find", "/etc/systemd", "/usr", "-name", "*serialspan*", "!", "-type", "d"); out != "" {
		t.Errorf("files left after the removal:\n%s", out)
	}
}
