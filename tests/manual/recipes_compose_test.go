package manual

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/serialspan/serialspan/tests/internal/debian"
	"github.com/serialspan/serialspan/tests/internal/lab"
	"github.com/serialspan/serialspan/tests/internal/nodejs"
	"github.com/serialspan/serialspan/tests/internal/recipe"
	"github.com/serialspan/serialspan/tests/internal/zigbeestick"
	"github.com/serialspan/serialspan/tests/internal/zigbeetest"
	"github.com/serialspan/serialspan/tests/internal/zwavetest"
	"github.com/serialspan/serialspan/tests/wait"
)

// standIns replaces the recipe's images with an empty one that runs the host's Node.js, but keeps the recipe's
// mounts and variables. Each script reads commands from its container's stdin.
const standIns = `
x-stand-in: &stand-in
  image: empty
  network_mode: none
  init: true
  stdin_open: true
  environment: {NODE_PATH: "/modules/zigbee/node_modules:/modules/zwave/node_modules"}
  volumes: ["/usr:/usr:ro", "/clients:/clients:ro", "/modules:/modules:ro"]
services:
`

const zigbeeStandIns = `
  mqtt:
    <<: *stand-in
    ports: !reset []
    command: [sleep, infinity]
  zigbee2mqtt:
    <<: *stand-in
    ports: !reset []
    command: [sh, -c, 'node /clients/zigbee/host.cjs $$ZIGBEE2MQTT_CONFIG_SERIAL_ADAPTER=$$ZIGBEE2MQTT_CONFIG_SERIAL_PORT']
`

const zwaveStandIn = `
  zwave-js-ui:
    <<: *stand-in
    ports: !reset []
    command: [sh, -c, 'node /clients/zwave_driver.cjs $$ZWAVE_PORT /usr/src/app/store 0']
`

// playZigbeeCompose checks that zigbee-herdsman receives a report from its stick.
func playZigbeeCompose(t *testing.T, r *recipe.Recipe) {
	shed := r.NewHost("shed")
	stick := new(zigbeetest.Fixture).Plug(t, zigbeetest.Way{Chip: zigbeestick.SiliconLabs, Rate: 1})
	shed.Plug("ttyUSB0", stick, "10c4:ea60", "Sonoff Zigbee 3.0 USB Dongle Plus V2")
	playCompose(t, shed.Launch(), zigbeeStandIns, "zigbee2mqtt", "0 report ")
}

// playZWaveCompose checks that Z-Wave JS switches a device.
func playZWaveCompose(t *testing.T, r *recipe.Recipe) {
	shed := r.NewHost("shed")
	shed.Plug("ttyACM0", zwavetest.StartStick(t, shed.Namespace, nodejs.Modules(t), 5555).Path, "0658:0200", "")
	playCompose(t, shed.Launch(), zwaveStandIn, "zwave-js-ui", "write 0")
}

// playCompose runs the recipe's Compose file with Docker, on a Debian system where the agent is a systemd service.
// It waits until the log of a service contains want.
func playCompose(t *testing.T, shed *recipe.Host, services, service, want string) {
	r, modules := shed.Recipe, nodejs.Modules(t)
	server := debian.Start(t, r.Network.Host("server"), map[string]string{
		"/clients": filepath.Join(lab.Root(t), "tests", "clients"), "/modules/zwave/node_modules": modules, "/modules/zigbee/node_modules": nodejs.ZigbeeModules(t),
	})
	r.Shells["server"] = func(line string) *exec.Cmd { return server.Command("sh", "-c", "cd /root; "+line) }
	server.MustRun("mkdir", "-p", "/etc/serialspan", "/etc/docker", "/usr/src/app/store") // the last one is a mount point in the Z-Wave container
	server.Copy(lab.Program(t), "/usr/bin/serialspan")
	server.Copy(r.Secret, "/etc/serialspan/cluster.secret")
	server.Write("/etc/serialspan/serialspan.yaml", fmt.Sprintf("node: {name: server}\ncluster: {secret_file: cluster.secret, join: [%s]}\n", shed.Namespace.Addr))
	server.Write("/etc/docker/daemon.json", `{"bridge": "none", "iptables": false, "ip6tables": false}`)
	server.MustRun("sh", "-ec", `chmod 600 /etc/serialspan/cluster.secret; chmod 755 /usr/bin/serialspan; serialspan service install
systemctl start docker; tar -C / -c bin $(cd /; ls -d lib*) | docker import - empty`)

	r.Await("devices")
	r.Run("attach")
	server.Write("/root/compose.yaml", r.File("yaml compose", new(any)))
	server.Write("/root/compose.override.yaml", standIns+services)
	r.Run("docker compose up")

	file := server.Path(strings.TrimSpace(server.MustRun("docker", "inspect", "--format={{.LogPath}}", "root-"+service+"-1")))
	wait.Within(t, service, 3*time.Minute, func() error { // allow time for Compose to restart a script that fails
		if log, err := os.ReadFile(file); !strings.Contains(string(log), want) {
			return fmt.Errorf("its log lacks %q (%v):\n%s", want, err, log)
		}
		return nil
	})
	r.Await("attachments")
}
