package kubernetes

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/serialspan/serialspan/tests/internal/artifacts"
	"github.com/serialspan/serialspan/tests/internal/debian"
	"github.com/serialspan/serialspan/tests/internal/kube"
	"github.com/serialspan/serialspan/tests/internal/lab"
	"github.com/serialspan/serialspan/tests/internal/nodejs"
	"github.com/serialspan/serialspan/tests/internal/zwavetest"
	"github.com/serialspan/serialspan/tests/wait"
)

// The registers of the Modbus units. Each has its own value, so that a pod cannot read the wrong one unnoticed.
const (
	generatorValue = 230
	furnaceValue   = 77
	meterValue     = 50
)

// homelab is a cluster of three nodes with simulated USB sticks.
type homelab struct {
	*kubeFixture
	nodes   map[string]*debian.Machine
	sysfs   map[string]*lab.Sysfs
	secret  string // the manifest of the cluster secret, as Git has it
	gateway string // the address of the meter's gateway
}

// newHomelab starts the cluster, without the chart. Every node has a tty for each stick, but sees only those that are plugged in.
func newHomelab(t *testing.T) *homelab {
	lab.NeedRoot(t)
	lab.NeedTools(t, "node", "npm")
	w := &kubeFixture{t: t, modules: nodejs.Modules(t), network: lab.NewNetwork(t, "control", "n1", "n2", "n3")}
	h := &homelab{kubeFixture: w, nodes: map[string]*debian.Machine{}, sysfs: map[string]*lab.Sysfs{}}
	w.Cluster = kube.Start(t, w.network, "control")

	shown := map[string]string{
		"/dev/ttyACM0": zwavetest.StartStick(t, w.network.Host("control"), w.modules, 5555).Path,
		"/dev/ttyUSB0": newUnit(t, generatorValue).Path, "/dev/ttyUSB1": newUnit(t, generatorValue).Path, "/dev/ttyUSB2": newUnit(t, furnaceValue).Path,
		"/opt/clients": filepath.Join(lab.Root(t), "tests", "clients"), "/opt/node_modules": w.modules,
	}
	for _, name := range []string{"n1", "n2", "n3"} {
		h.sysfs[name] = w.network.Host(name).NewSysfs(t)
		shown[kube.SysfsPath] = h.sysfs[name].Dir()
		h.nodes[name] = w.AddNode(name, shown)
	}
	w.pushRelease("n1", "n2", "n3")
	w.UseFakeSysfs()
	h.startGateway(t)

	text, err := os.ReadFile(lab.NewSecret(t))
	if err != nil {
		t.Fatal(err)
	}
	h.secret = fmt.Sprintf("{apiVersion: v1, kind: Secret, metadata: {name: cluster, namespace: serialspan}, stringData: {secret: %q}}", bytes.TrimSpace(text))
	for _, namespace := range []string{"serialspan", "home", "guest"} {
		w.MustKubectl("create", "namespace", namespace)
	}
	w.Apply(h.secret)
	return h
}

// installChart installs the chart, or upgrades it.
func (h *homelab) installChart(chart string) {
	h.t.Helper()
	h.upgradeAndWait(chart, "--install", "--reset-values", "--set=agent.secretName=cluster",
		"--set-string=image.repository="+kubeRegistry+"/serialspan,image.tag="+artifacts.NewestVersion(h.t))
}

// plug connects a stick to a node. id is VID:PID.
func (h *homelab) plug(node, tty, port, id, serial string) {
	h.t.Helper()
	h.sysfs[node].Plug(&lab.TTY{Path: "/dev/" + tty}, port, serial)
	h.sysfs[node].SetID(port, id)
}

// serveUnit plays a Modbus RTU unit whose register 0 has the value.
func serveUnit(conn io.ReadWriter, value uint16) {
	request, _ := lab.ModbusRead(0, 1)
	_, response := lab.ModbusRead(value, 1)
	var received []byte
	for next := make([]byte, 1); ; {
		if _, err := conn.Read(next); err != nil {
			return
		}
		received = append(received, next...)
		if bytes.HasSuffix(received, request) {
			received = nil
			_, _ = conn.Write(response) // the next read fails too
		}
	}
}

func newUnit(t *testing.T, value uint16) *lab.TTY {
	var serving sync.WaitGroup
	t.Cleanup(serving.Wait) // runs after the tty is closed
	tty := lab.NewTTY(t)
	serving.Go(func() { serveUnit(tty, value) })
	return tty
}

// startGateway serves the meter over TCP on the control plane's host, to one client at a time.
func (h *homelab) startGateway(t *testing.T) {
	host := h.network.Host("control")
	h.gateway = net.JoinHostPort(host.Addr.String(), "4001")
	var listener net.Listener
	if err := host.Do(func() (err error) { listener, err = net.Listen("tcp", h.gateway); return err }); err != nil {
		t.Fatal(err)
	}

	var serving sync.WaitGroup
	t.Cleanup(func() {
		_ = listener.Close()
		serving.Wait()
	})
	serving.Go(func() {
		var current net.Conn
		for {
			next, err := listener.Accept()
			if current != nil {
				_ = current.Close()
			}
			if err != nil {
				return
			}
			current = next
			serving.Go(func() { serveUnit(next, meterValue) })
		}
	})
}

// claimingApp is an application that gets its device with a claim, and prefers node n3. The format arguments are the
// name, namespace, device and command.
const claimingApp = `apiVersion: resource.k8s.io/v1
kind: ResourceClaimTemplate
metadata: {name: %[1]s, namespace: %[2]s}
spec: {spec: {devices: {requests: [{name: port, exactly: {deviceClassName: %[3]s.serialspan.io}}]}}}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: %[1]s, namespace: %[2]s}
spec:
  strategy: {type: Recreate}
  selector: {matchLabels: {app: %[1]s}}
  template:
    metadata: {labels: {app: %[1]s}}
    spec:
      terminationGracePeriodSeconds: 1
      affinity: {nodeAffinity: {preferredDuringSchedulingIgnoredDuringExecution: [{weight: 100, preference: {matchFields: [{key: metadata.name, operator: In, values: [n3]}]}}]}}
      securityContext: {runAsUser: 1000, runAsNonRoot: true}
      resourceClaims: [{name: port, resourceClaimTemplateName: %[1]s}]
      containers:
      - name: app
        image: tests/pause:1
        command: %[4]s
        env: [{name: NODE_PATH, value: /opt/node_modules}, {name: HOME, value: /tmp}]
        stdin: true
        resources: {claims: [{name: port}]}
        volumeMounts: [{name: usr, mountPath: /usr, readOnly: true}, {name: opt, mountPath: /opt, readOnly: true}, {name: tmp, mountPath: /tmp}]
      volumes: [{name: usr, hostPath: {path: /usr}}, {name: opt, hostPath: {path: /opt}}, {name: tmp, emptyDir: {}}]
`

// pollScript reads register 0 twice a second through one open port. It prints each value, and exits if it is hung up.
const pollScript = `const fs = require("fs"), port = fs.openSync(process.argv[1], fs.constants.O_RDWR | fs.constants.O_NOCTTY | fs.constants.O_NONBLOCK);
const response = Buffer.alloc(7);
setInterval(() => {
  try {
    if (fs.readSync(port, response) === 7 && response[1] === 3) console.log("value", response.readUInt16BE(3));
  } catch (e) { if (e.code !== "EAGAIN") throw e; }
  fs.writeSync(port, Buffer.from("%x", "hex"));
}, 500);`

// startPoller applies a Deployment that polls a Modbus unit.
func (h *homelab) startPoller(name, namespace, device string) {
	h.t.Helper()
	request, _ := lab.ModbusRead(0, 1)
	command := fmt.Sprintf("[/usr/bin/node, -e, %q, /dev/serialspan/%s]", fmt.Sprintf(pollScript, request), device)
	h.Apply(fmt.Sprintf(claimingApp, name, namespace, device, command))
}

// awaitOutput waits until an application in the namespace home prints another line that matches pattern. It returns
// the time that this took, and the whole output.
func (h *homelab) awaitOutput(app, pattern string) (took time.Duration, out string) {
	h.t.Helper()
	line, before := regexp.MustCompile("(?m)^"+pattern), -1
	took = wait.Within(h.t, "new output of "+app, kube.Limit, wait.Every(kube.Interval, func() (err error) {
		if out, err = h.Kubectl("logs", "--namespace=home", "deployment/"+app); err != nil {
			return err
		}
		count := len(line.FindAllString(out, -1))
		if before >= 0 && count > before {
			return nil
		}
		before = count
		return errors.New("it ends with: " + out[max(0, len(out)-300):])
	}))
	return took, out
}

// wantValues waits until a poller reads a value, and checks that it has never read a different one.
func (h *homelab) wantValues(app string, want int) time.Duration {
	h.t.Helper()
	took, out := h.awaitOutput(app, "value ")
	if others := strings.TrimSpace(strings.ReplaceAll(out, fmt.Sprintf("value %d\n", want), "")); others != "" {
		h.t.Errorf("%s has printed %q, want only the value %d", app, others, want)
	}
	return took
}

// wantAllWorking checks that each application gets responses from its own device.
func (h *homelab) wantAllWorking() {
	h.t.Helper()
	h.wantValues("generator", generatorValue)
	h.wantValues("meter", meterValue)
	h.awaitOutput("zwave", "write ")
}

// awaitGet waits until "kubectl get" prints want for a JSONPath, apart from surrounding space.
func (h *homelab) awaitGet(want, path string, args ...string) time.Duration {
	h.t.Helper()
	return wait.Within(h.t, fmt.Sprintf("%s of %v to be %q", path, args, want), kube.Limit, wait.Every(kube.Interval, func() error {
		out, err := h.Kubectl(append([]string{"get", "--output=jsonpath=" + path}, args...)...)
		if err == nil && strings.TrimSpace(out) != want {
			err = fmt.Errorf("it is %q", out)
		}
		return err
	}))
}

// versions returns the resourceVersion of each object that SerialSpan writes. Each write changes the result.
func (h *homelab) versions() string {
	h.t.Helper()
	return h.MustKubectl("get", "serialdevices,serialhosts,resourceslices,deviceclasses,secrets", "--all-namespaces",
		`--output=jsonpath={range .items[*]}{.kind}/{.metadata.name} {.metadata.resourceVersion}{"\n"}{end}`)
}
