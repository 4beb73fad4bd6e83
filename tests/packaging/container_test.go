package packaging

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/serialspan/serialspan/tests/internal/artifacts"
	"github.com/serialspan/serialspan/tests/internal/debian"
	"github.com/serialspan/serialspan/tests/internal/lab"
	"github.com/serialspan/serialspan/tests/internal/restart"
	"github.com/serialspan/serialspan/tests/wait"
)

// composeOverride replaces Zigbee2MQTT with a container that can run the host's socat, and adds the agent that
// owns the stick. The stick is bind-mounted, because Docker does not create device nodes for PTYs.
const composeOverride = `
services:
  zigbee2mqtt:
    image: ghcr.io/serialspan/serialspan:0.13.0
    user: "1000:20"
    network_mode: none
    read_only: true
    cap_drop: [ALL]
    entrypoint: [/usr/bin/sleep, infinity]
    volumes: ["/usr:/usr:ro", "/usr/lib:/lib:ro", "/usr/lib64:/lib64:ro"]
  garage:
    image: ghcr.io/serialspan/serialspan:0.13.0
    network_mode: host
    read_only: true
    cap_drop: [ALL]
    group_add: ["20"]
    tmpfs: ["/run/serialspan:uid=65532", "/var/lib/serialspan:uid=65532"]
    environment:
      SERIALSPAN_SECRET: ${SERIALSPAN_SECRET}
      SERIALSPAN_NODE_NAME: garage
      SERIALSPAN_MESH_LISTEN: 127.0.0.1:51831
      SERIALSPAN_DEVICES_RULES: "[{match: {path: /dev/ttyS9}, name: shed-zigbee, line: 115200n81}]"
    volumes: ["/dev/ttyS9:/dev/ttyS9"]
`

// TestContainers runs deploy/container/compose.yaml with Docker. A program keeps its PTY open while the agent's
// container is restarted and then replaced, and must lose no data.
func TestContainers(t *testing.T) {
	t.Parallel()
	stick := lab.NewTTY(t)
	// Give the dialout group access, as a distribution's udev rules do.
	if err := os.Chown(stick.Path, 0, 20); err != nil {
		t.Fatal(err)
	}
	if err := os.Chmod(stick.Path, 0o660); err != nil {
		t.Fatal(err)
	}

	host := lab.NewNetwork(t, "nas").Host("nas")
	m := debian.Start(t, host, map[string]string{"/dev/ttyS9": stick.Path})
	image := loadImage(t, m)
	secret := strings.TrimSpace(m.MustRun("docker", "run", "--rm", "--network=none", image, "secret", "new"))

	compose, err := os.ReadFile(filepath.Join(lab.Root(t), "deploy", "container", "compose.yaml"))
	if err != nil {
		t.Fatal(err)
	}
	m.Write("/root/compose.yaml", string(compose))
	m.Write("/root/compose.override.yaml", composeOverride)
	m.Write("/root/.env", "SERIALSPAN_SECRET="+secret+"\nSERIALSPAN_CLUSTER_JOIN=127.0.0.1:51831\nSERIALSPAN_NODE_NAME=nas\nZIGBEE_DEVICE=shed-zigbee\n")
	up := func() { t.Log(m.MustRun("docker", "compose", "--project-directory=/root", "up", "--detach")) }
	t.Cleanup(func() {
		if t.Failed() {
			out, _ := m.Run("docker", "compose", "--project-directory=/root", "logs")
			t.Log(out)
		}
	})

	began := time.Now()
	up()
	wait.For(t, "the device", func() error {
		_, err := m.Run("docker", "exec", "root-serialspan-1", "/serialspan", "resolve", "shed-zigbee")
		return err
	})
	t.Logf("device usable %v after docker compose up", time.Since(began).Round(time.Millisecond))

	socat := m.Command("docker", "exec", "--interactive", "root-zigbee2mqtt-1", "/usr/bin/socat", "-", "/dev/serialspan/zigbee,rawer")
	app := startPipes(t, socat)
	wait.For(t, "the application's session", func() error {
		out, err := m.Run("docker", "exec", "root-serialspan-1", "/serialspan", "attachments")
		if !strings.Contains(out, "connected") {
			return fmt.Errorf("attachments printed %q (%w), want connected", out, err)
		}
		return nil
	})

	s := &restart.Fixture{T: t, Device: stick, App: app, StopSending: make(chan struct{})}
	there, back := s.Traffic()
	for _, step := range []struct {
		what string
		do   func()
	}{
		{"restart", func() { m.MustRun("docker", "restart", "root-serialspan-1") }},
		{"replacement", func() {
			m.Write("/root/compose.yaml", strings.Replace(string(compose), "SERIALSPAN_KEEPER:", "SERIALSPAN_LOG_LEVEL: debug\n      SERIALSPAN_KEEPER:", 1))
			up()
		}},
	} {
		t.Logf("%s of the agent's container: %v without data", step.what, s.Restart(step.do))
	}

	s.Finish()
	for _, f := range []*restart.Numbers{there, back} {
		t.Logf("%s: %s", f.Way, f)
		if f.Missing() != 0 {
			t.Errorf("%s: %s, want none missing", f.Way, f)
		}
		if f.Doubled != 0 {
			t.Errorf("%s: %s, want none duplicated", f.Way, f)
		}
		if f.Reordered != 0 {
			t.Errorf("%s: %s, want none reordered", f.Way, f)
		}
		if f.Torn != 0 {
			t.Errorf("%s: %s, want none torn", f.Way, f)
		}
	}

	_ = stick.SetDeadline(time.Time{})
	testHomeAssistant(t, host, m, stick, secret)
}

// loadImage starts Docker, loads the release image and returns its name.
func loadImage(t *testing.T, m *debian.Machine) string {
	t.Helper()
	// Disable Docker's own networking, which the kernel may not support.
	if err := os.MkdirAll(m.Path("/etc/docker"), 0o755); err != nil {
		t.Fatal(err)
	}
	m.Write("/etc/docker/daemon.json", `{"bridge": "none", "iptables": false, "ip6tables": false}`)
	m.MustRun("systemctl", "start", "docker")

	found, err := filepath.Glob(filepath.Join(artifacts.Release(t, ""), "*_image.tar"))
	if err != nil || len(found) != 1 {
		t.Fatalf("image archives = %v, %v; want one", found, err)
	}
	m.Copy(found[0], "/root/image.tar")
	loaded := m.MustRun("docker", "load", "--quiet", "--input=/root/image.tar")
	_, name, _ := strings.Cut(strings.TrimSpace(loaded), ": ")
	image := strings.TrimSuffix(name, "-"+artifacts.DebianArch())
	m.MustRun("docker", "tag", name, image)
	t.Logf("the image is %s", strings.TrimSpace(m.MustRun("docker", "images", "--format={{.Size}}", image)))
	return image
}

// startPipes starts cmd and returns its stdin and stdout as an application. The process is killed when the test
// ends.
func startPipes(t *testing.T, cmd *exec.Cmd) restart.Application {
	t.Helper()
	in, err := cmd.StdinPipe()
	if err != nil {
		t.Fatal(err)
	}
	out, err := cmd.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}

	var said strings.Builder
	cmd.Stderr, cmd.WaitDelay = &said, time.Second // a process in the container may outlive cmd and keep the pipes open
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		_ = cmd.Process.Kill()
		if err := cmd.Wait(); said.Len() > 0 {
			t.Logf("%s: %v: %s", cmd.Args[len(cmd.Args)-1], err, &said)
		}
	})
	return restart.Pipes{Writer: in, Out: out.(*os.File)}
}
