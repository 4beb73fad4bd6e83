//go:build !portable

package port

import (
	"cmp"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/serialspan/serialspan/mesh/problem"
)

// Each kind of host gets the advice that works there. The advice becomes the problem's next step, and the
// error fits into a device's detail.
func TestPermissionAdvice(t *testing.T) {
	const maxDetail = 200

	for name, test := range map[string]struct {
		denial denial
		want   string
	}{
		"a user":              {denial{mode: 0o660, gid: 20, hasSystemd: true}, "usermod -aG dialout pi"},
		"mode 000 on a host":  {denial{}, "udev rule"},
		"LXC, mapped group":   {denial{mode: 0o660, gid: 20, isRoot: true, container: "lxc", hasSystemd: true}, "SupplementaryGroups=dialout"},
		"LXC, unnamed group":  {denial{mode: 0o660, gid: 990, group: "990", isRoot: true, container: "lxc", hasSystemd: true}, "groupadd -g 990"},
		"LXC without systemd": {denial{mode: 0o660, gid: 20, isRoot: true, container: "lxc"}, "usermod"},
		"LXC, unmapped group": {denial{mode: 0o660, gid: nobodyGroup, isRoot: true, container: "lxc"}, "gid="},
		"LXC, mode 600":       {denial{mode: 0o600, gid: nobodyGroup, isRoot: true, container: "lxc"}, "dev0"},
		"LXC, replugged":      {denial{gid: nobodyGroup, isRoot: true, container: "lxc"}, "restart the container"},
		"rootless Podman":     {denial{mode: 0o660, gid: nobodyGroup, container: "podman"}, "--group-add keep-groups"},
		"Docker":              {denial{mode: 0o660, gid: 20, container: "docker"}, "--group-add 20"},
		"Kubernetes":          {denial{mode: 0o660, gid: 20, container: "kubernetes"}, "supplementalGroups"},
	} {
		test.denial.group = cmp.Or(test.denial.group, "dialout")
		test.denial.user = "pi"
		text := `open port "/dev/ttyUSB0": permission denied; ` + test.denial.advice()

		if next := problem.New(problem.DeviceUnusable, "", text).Next; !strings.Contains(next, test.want) {
			t.Errorf("%s: got the next step %q, want one with %q", name, next, test.want)
		}
		if len(text) > maxDetail {
			t.Errorf("%s: got an error of %d bytes, want at most %d", name, len(text), maxDetail)
		}
	}
}

// If the device cgroup blocks a port, no group helps. The advice names the setting that allows the port.
func TestCgroupAdvice(t *testing.T) {
	for cause, want := range map[error]bool{unix.EPERM: true, unix.EACCES: false} {
		text := openError("/dev/null", cause).Error()
		if got := strings.Contains(text, "cgroup"); got != want {
			t.Errorf("%q mentions the cgroup: got %v, want %v", text, got, want)
		}
	}

	for container, want := range map[string]string{
		"docker": `--device-cgroup-rule "c 188:* rw"`,
		"lxc":    "lxc.cgroup2.devices.allow: c 188:* rw",
		"":       "DeviceAllow=",
	} {
		if got := cgroupAdvice(container, 188); !strings.Contains(got, want) {
			t.Errorf("advice in container %q: got %q, want one with %q", container, got, want)
		}
	}
}
