package packaging

import (
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/tests/internal/debian"
	"github.com/serialspan/serialspan/tests/internal/lab"
	"github.com/serialspan/serialspan/tests/wait"
)

// TestServiceInstall installs a standalone binary as a systemd service, reinstalls it while a program has a PTY
// open, and uninstalls it.
func TestServiceInstall(t *testing.T) {
	t.Parallel()
	const program, copied = "/usr/local/bin/serialspan", "/usr/local/libexec/serialspan"
	stick := lab.NewTTY(t)
	m := installedMachine{debian.Start(t, lab.NewNetwork(t, "edge").Host("edge"), map[string]string{"/dev/ttyS9": stick.Path}), t}
	m.Copy(lab.Program(t), program)
	m.MustRun("useradd", "owner")
	m.MustRun("chown", "owner", program)
	m.MustRun("chmod", "755", program)

	if out, err := m.Run("su", "owner", "-c", program+" service install"); err == nil || !strings.Contains(out, "sudo") {
		t.Errorf("service install as a normal user = %q, %v; want an error that suggests sudo", out, err)
	}
	t.Log(m.MustRun(program, "service", "install"))
	if have := m.MustRun("stat", "--format=%U %a", copied); have != "root 755\n" {
		t.Errorf("owner and mode of the installed copy = %q, want root 755", have)
	}

	m.MustRun(program, "init", "--name", "edge")
	m.Write("/etc/serialspan/serialspan.yaml", "node: {name: edge}\ncluster: {secret_file: cluster.secret}\n"+
		"devices: {publish: listed, rules: [{match: {path: /dev/ttyS9}, name: stick, line: 115200n81}]}\n")
	// process returns the agent's process ID, and checks that it runs the binary that "service install" copied.
	process := func() string {
		id := strings.TrimSpace(m.MustRun("systemctl", "show", "--property=MainPID", "--value", "serialspan"))
		if runs := m.MustRun("readlink", "/proc/"+id+"/exe"); runs != copied+"\n" {
			t.Errorf("the service runs %q, want %s", runs, copied)
		}
		return id
	}
	t.Log(m.MustRun(program, "service", "install"))
	first := process()
	m.MustRun("systemctl", "is-enabled", "serialspan")

	m.MustRun(program, "attach", "stick", "--pty", "/run/serialspan/stick")
	app := lab.OpenTTY(t, m.Path(strings.TrimSpace(m.MustRun("readlink", "/run/serialspan/stick"))))
	exchange := func() {
		wait.For(t, "the session", func() error {
			all, err := m.Client().Attachments(t.Context())
			if err == nil && (len(all) != 1 || all[0].State != client.AttachmentConnected) {
				err = fmt.Errorf("the attachments are %+v", all)
			}
			return err
		})
		lab.Exchange(t, app, stick, 256)
	}
	exchange()

	m.MustRun(program, "service", "install")
	if process() == first {
		t.Error("the agent was not restarted")
	}
	exchange()

	t.Log(m.MustRun(program, "service", "uninstall"))
	if out, err := m.Run("systemctl", "is-active", "serialspan"); err == nil {
		t.Errorf("service state after the uninstall = %q, want inactive", out)
	}
	for path, stays := range map[string]bool{copied: false, "/etc/systemd/system/serialspan.service": false, program: true, "/etc/serialspan/cluster.secret": true} {
		if _, err := os.Stat(m.Path(path)); (err == nil) != stays {
			t.Errorf("stat %s after the uninstall = %v, want exists = %t", path, err, stays)
		}
	}
}

// TestServiceOutlastsATypo checks that systemd reports a restart with an invalid file as failed, and that the device
// comes back nevertheless, also after a power cut.
func TestServiceOutlastsATypo(t *testing.T) {
	t.Parallel()
	const program, file = "/usr/local/bin/serialspan", "/etc/serialspan/serialspan.yaml"
	const valid = "node: {name: edge}\ncluster: {secret_file: cluster.secret}\n" +
		"devices: {publish: listed, rules: [{match: {path: /dev/ttyS9}, name: stick}]}\n"
	m := debian.Start(t, lab.NewNetwork(t, "edge").Host("edge"), map[string]string{"/dev/ttyS9": lab.NewTTY(t).Path})
	m.Copy(lab.Program(t), program)
	m.MustRun("chmod", "755", program)
	m.MustRun(program, "service", "install")
	m.MustRun(program, "init", "--name", "edge")
	m.Write(file, valid)
	m.MustRun("systemctl", "restart", "serialspan")

	waitForDeviceAndProblem := func(when string) {
		wait.For(t, "the device and the problem "+when, func() error {
			status, _ := m.Run(program, "status") // its exit code does not matter here
			devices, err := m.Run(program, "devices")
			if err == nil && !(strings.Contains(status, "lgo: unknown key") && strings.Contains(devices, "stick")) {
				err = fmt.Errorf("the status is %q, and the devices are %q", status, devices)
			}
			return err
		})
	}

	m.Write(file, valid+"lgo: {}\n")
	waitForDeviceAndProblem("after the edit")
	m.PowerOff()
	m.PowerOn()
	waitForDeviceAndProblem("after a power cut")

	if out, err := m.Run("systemctl", "restart", "serialspan"); err == nil {
		t.Errorf("systemctl restart succeeded with the output %q, want an error", out)
	}
	waitForDeviceAndProblem("after a restart")

	m.Write(file, valid)
	m.MustRun("systemctl", "restart", "serialspan")
}
