package kubernetes

import (
	"encoding/base64"
	"errors"
	"flag"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/serialspan/serialspan/tests/internal/artifacts"
	"github.com/serialspan/serialspan/tests/internal/debian"
	"github.com/serialspan/serialspan/tests/internal/kube"
	"github.com/serialspan/serialspan/tests/internal/lab"
	"github.com/serialspan/serialspan/tests/internal/nodejs"
	"github.com/serialspan/serialspan/tests/internal/restart"
	"github.com/serialspan/serialspan/tests/wait"
)

// kubeApp is the manifest of a typical unprivileged application, which requests its device with a resource limit.
// It forwards the device to port 7000 of the pod, using socat from the node's /usr. The format arguments are the
// name, namespace, device and node selector.
const kubeApp = `apiVersion: apps/v1
kind: Deployment
metadata: {name: %[1]s, namespace: %[2]s}
spec:
  strategy: {type: Recreate}
  selector: {matchLabels: {app: %[1]s}}
  template:
    metadata: {labels: {app: %[1]s}}
    spec:
      terminationGracePeriodSeconds: 1
      nodeSelector: {%[4]s}
      securityContext: {runAsUser: 1000, runAsNonRoot: true, seccompProfile: {type: RuntimeDefault}}
      containers:
      - name: app
        image: tests/pause:1
        command: [/usr/bin/socat, "TCP-LISTEN:7000,reuseaddr", "/dev/serialspan/%[3]s,rawer"]
        resources: {limits: {serialspan.io/%[3]s: 1}}
        securityContext: {allowPrivilegeEscalation: false, readOnlyRootFilesystem: true, capabilities: {drop: [ALL]}}
        volumeMounts: [{name: usr, mountPath: /usr, readOnly: true}]
      volumes: [{name: usr, hostPath: {path: /usr}}]
`

// kubeFixture is a Kubernetes cluster for testing the chart, together with hosts outside the cluster.
type kubeFixture struct {
	*kube.Cluster
	t       testing.TB
	network *lab.Network
	n1      *debian.Machine
	modules string     // the node_modules directory for tests/clients
	garage  *lab.Agent // an agent outside Kubernetes
	sticks  map[string]*lab.TTY
}

// newKubeFixture starts a cluster with two nodes, and pushes the release to local registries. It does not install
// the chart.
func newKubeFixture(t testing.TB) *kubeFixture {
	lab.NeedRoot(t)
	lab.NeedTools(t, "node", "npm")
	w := &kubeFixture{
		t: t, modules: nodejs.Modules(t), sticks: map[string]*lab.TTY{},
		network: lab.NewNetwork(t, "control", "n1", "n2", "garage", "barn", "shed", "attic", "workshop"),
	}
	for _, name := range []string{"garage-zwave", "attic-meter"} {
		w.sticks[name] = lab.NewTTY(t)
	}
	w.Cluster = kube.Start(t, w.network, "control")
	w.n1 = w.AddNode("n1", map[string]string{"/dev/ttyS9": w.sticks["attic-meter"].Path})
	w.AddNode("n2", map[string]string{"/opt/clients": filepath.Join(lab.Root(t), "tests", "clients"), "/opt/node_modules": w.modules})
	w.pushRelease("n1", "n2")
	return w
}

var kubeSteps = flag.String("kube-steps", "", "run only the steps of TestKubernetes that match this `regexp`, after the installation")

// TestKubernetes installs the chart with Helm, and then runs a series of scenarios against it, such as upgrades,
// access control, node failure and uninstallation.
func TestKubernetes(t *testing.T) {
	t.Parallel()
	selected, err := regexp.Compile(*kubeSteps)
	if err != nil {
		t.Fatalf("-kube-steps: %v", err)
	}

	w := newKubeFixture(t)
	defer w.logStateOnFailure() // deferred, because it needs the API server, which a cleanup stops

	w.invalidInstall(t)
	w.missingImage(t)
	w.installAndUse()
	w.joinGarage()

	for _, step := range []struct { // not subtests, because later steps depend on earlier ones
		name string
		do   func(*testing.T)
	}{
		{"invalid config", w.invalidUpgrade}, {"local program", w.localProgram}, {"rename", w.rename},
		{"updates", w.updates}, {"who may", w.accessControl}, {"user namespace", w.userNamespace},
		{"wiped node", w.wipedNode}, // before the extension, which replaces the chart's agent on n1
		{"extension of Talos", w.extension}, {"by TCP", w.tcpService}, {"settings", w.settings},
		{"Z-Wave JS", w.zwave}, {"OctoPrint", w.octoprint}, {"StatefulSet", w.statefulSet},
		{"reinstall", w.reinstall}, {"many devices", w.largeInventory}, {"failover", w.failover}, {"uninstall", w.uninstall},
		// These two come last: after an outage of the API server, Kubernetes is slow for minutes.
		{"older versions", w.olderKubernetes}, {"API server away", w.apiOutage},
	} {
		if !selected.MatchString(step.name) {
			continue
		}
		began := time.Now()
		step.do(t)
		t.Logf("%s took %.0f s", step.name, time.Since(began).Seconds())
	}
}

// kubeRegistry is the address of the registry that serves the image and the chart.
const kubeRegistry = "127.0.0.1:5000"

const kubeChart = "oci://" + kubeRegistry + "/charts/serialspan"

// pushRelease starts a registry on the loopback interface of the control plane and each node, and pushes the release to it.
func (w *kubeFixture) pushRelease(nodes ...string) {
	w.t.Helper()
	dist := w.t.TempDir()
	if err := os.CopyFS(dist, os.DirFS(artifacts.Release(w.t, ""))); err != nil {
		w.t.Fatal(err)
	}

	for _, name := range append(nodes, "control") {
		host := w.network.Host(name)
		lab.Run(w.t, host, artifacts.RegistryProgram(w.t), kubeRegistry)
		wait.Within(w.t, "the registry", kube.Limit, func() error {
			return host.Do(func() error {
				conn, err := net.Dial("tcp4", kubeRegistry)
				if err == nil {
					err = conn.Close()
				}
				return err
			})
		})

		push := artifacts.PushCommand(w.t, dist, kubeRegistry)
		if out, err := host.Command(w.t.Context(), push.Path, push.Args[1:]...).CombinedOutput(); err != nil {
			w.t.Fatalf("push on %s: %v\n%s", name, err, out)
		}
	}
}

// logStateOnFailure logs the cluster's objects and the output of the chart's pods if the test has failed.
func (w *kubeFixture) logStateOnFailure() {
	if !w.t.Failed() {
		return
	}
	for _, args := range [][]string{
		{"get", "pods,events,serialdevices,serialhosts,deviceclasses,resourceslices,resourceclaims,services", "--all-namespaces", "--output=wide"},
		{"logs", "--namespace=serialspan", "--selector=serialspan.io/part", "--all-containers", "--prefix", "--tail=60"},
	} {
		out, err := w.Kubectl(args...)
		w.t.Log(out, err)
	}
}

// installAndUse installs the chart, and checks that a pod can use a device on another node. It logs the elapsed time
// after each step.
func (w *kubeFixture) installAndUse() {
	began := time.Now()
	say := func(what string) { w.t.Logf("%5.1f s  %s", time.Since(began).Seconds(), what) }
	w.install()
	say("helm install")
	w.waitReady("attic-meter")
	say("kubectl get serialdevices\n" + w.MustKubectl("get", "serialdevices"))
	app := w.open("meter", "default", "attic-meter", "kubernetes.io/hostname: n2")
	defer app.Close()
	w.talk(app, w.sticks["attic-meter"])
	say("first byte in a pod on another node")
	w.MustKubectl("delete", "deployment", "meter")
}

// install installs the chart, or repairs a failed install.
func (w *kubeFixture) install() {
	w.t.Helper()
	if out, err := w.Helm("upgrade", "--install", "--reset-values", "serialspan", kubeChart, "--plain-http", "--namespace=serialspan", "--create-namespace", "--set=service.enabled=true",
		`--set-json=agent.config={"devices": {"rules": [{"match": {"path": "/dev/ttyS9"}, "name": "attic-meter"}]}}`); err != nil {
		w.t.Fatalf("install the chart: %v\n%s", err, out)
	}
}

// waitReady waits until a SerialDevice is Ready. On a timeout, the error includes the device's status.
func (w *kubeFixture) waitReady(device string) {
	w.t.Helper()
	wait.Within(w.t, device+" to be ready", kube.Limit, wait.Every(kube.Interval, func() error {
		_, err := w.Kubectl("wait", "--for=condition=Ready", "serialdevice/"+device, "--timeout=1s")
		if err != nil {
			row, _ := w.Kubectl("get", "serialdevice", device, "--output=wide", "--no-headers") // empty if there is no such object
			return fmt.Errorf("%s: %w", strings.TrimSpace(row), err)
		}
		return nil
	}))
}

// joinGarage starts the garage agent outside Kubernetes, and waits until its device is ready.
func (w *kubeFixture) joinGarage() {
	w.garage = w.joinAs("garage", lab.Device("garage-zwave", w.sticks["garage-zwave"].Path))
	w.waitReady("garage-zwave")
}

// joinAs starts an agent on the named host outside Kubernetes. The agent joins through n1.
func (w *kubeFixture) joinAs(name string, devices lab.Settings) *lab.Agent {
	w.t.Helper()
	return lab.StartAgent(w.t, w.network.Host(name), name, w.secretFile(), lab.Settings{
		"cluster": lab.Settings{"join": []string{w.network.Host("n1").Addr.String()}}, "devices": devices,
	})
}

// secretFile copies the current cluster secret from the Kubernetes Secret to a file, and returns the file's path.
func (w *kubeFixture) secretFile() string {
	w.t.Helper()
	text, err := base64.StdEncoding.DecodeString(w.secret())
	file := filepath.Join(w.t.TempDir(), "cluster.secret")
	if err == nil {
		err = os.WriteFile(file, text, 0o600)
	}
	if err != nil {
		w.t.Fatal(err)
	}
	return file
}

func (w *kubeFixture) secret() string {
	w.t.Helper()
	return w.MustKubectl("get", "secret", "--namespace=serialspan", "serialspan", "--output=jsonpath={.data.secret}")
}

// renewSecret rotates the cluster secret on the garage host, and waits until the Kubernetes Secret is updated.
func (w *kubeFixture) renewSecret() {
	was := w.secret()
	w.garage.MustRun("secret", "rotate")
	wait.Within(w.t, "the new secret in Kubernetes", kube.Limit, wait.Every(kube.Interval, func() error {
		if w.secret() == was {
			return errors.New("the Secret is unchanged")
		}
		return nil
	}))
}

// open starts an application and connects to it.
func (w *kubeFixture) open(name, namespace, device, where string) net.Conn {
	w.t.Helper()
	w.Apply(fmt.Sprintf(kubeApp, name, namespace, device, where))
	w.WaitFor("the application", "rollout", "status", "--namespace="+namespace, "deployment/"+name, "--timeout=5s")
	return w.connect(name, namespace)
}

// connect connects to a running application.
func (w *kubeFixture) connect(name, namespace string) (conn net.Conn) {
	w.t.Helper()
	wait.Within(w.t, "a connection to the application", kube.Limit, wait.Every(kube.Interval, func() error {
		addr, err := w.Kubectl("get", "pods", "--namespace="+namespace, "--selector=app="+name, "--output=jsonpath={.items[0].status.podIP}")
		if err != nil || addr == "" {
			return errors.Join(errors.New("the pod has no IP address"), err)
		}
		return w.network.Host("control").Do(func() (err error) {
			conn, err = net.DialTimeout("tcp", net.JoinHostPort(addr, "7000"), time.Second)
			return err
		})
	}))
	return conn
}

// talk waits until data flows in both directions between app and stick, and then discards any leftover bytes.
func (w *kubeFixture) talk(app net.Conn, stick *lab.TTY) {
	w.t.Helper()
	wait.Within(w.t, "data in both directions", kube.Limit, func() error { return pingBothWays(app, stick) }) // retry, because bytes sent before the session starts are dropped
	if err := drainBothWays(app, stick); err != nil {
		w.t.Fatalf("drain leftover bytes between the application and the stick: %v", err)
	}
}

// drainBothWays discards delayed bytes: it sends a marker in each direction, and reads until the marker arrives.
func drainBothWays(app net.Conn, stick *lab.TTY) error {
	late := time.Now().Add(kube.Limit)
	_, _ = app.SetDeadline(late), stick.SetDeadline(late)
	for _, way := range []struct{ from, to lab.End }{{app, stick}, {stick, app}} {
		if _, err := way.from.Write([]byte(".")); err != nil {
			return err
		}
		for got := []byte{0}; got[0] != '.'; {
			if _, err := way.to.Read(got); err != nil {
				return err
			}
		}
	}
	_, _ = app.SetDeadline(time.Time{}), stick.SetDeadline(time.Time{})
	return nil
}

// pingBothWays sends and reads one byte in each direction, with a total timeout of 1 s.
func pingBothWays(app net.Conn, stick *lab.TTY) error {
	late := time.Now().Add(time.Second)
	_, _ = app.SetDeadline(late), stick.SetDeadline(late)
	for _, way := range []struct{ from, to lab.End }{{app, stick}, {stick, app}} {
		if _, err := way.from.Write([]byte("x")); err != nil {
			return err
		}
		if _, err := way.to.Read(make([]byte, 1)); err != nil {
			return err
		}
	}
	_, _ = app.SetDeadline(time.Time{}), stick.SetDeadline(time.Time{})
	return nil
}

// updates restarts each of the chart's components and rotates the secret, while an application uses a device
// outside Kubernetes. No data may be lost. It then tests an upgrade of the agent that owns a device.
func (w *kubeFixture) updates(t *testing.T) {
	w.wantNoDataLoss(t, "zwave", "garage-zwave", []kubeChange{
		{"update of the plugin", w.restart("daemonset/plugin")},
		{"update of the agents", w.restart("daemonset/agent")},
		{"controller killed", func() {
			w.MustKubectl("delete", "pod", "--namespace=serialspan", "--selector=serialspan.io/part=controller", "--force", "--grace-period=0")
			w.MustKubectl("rollout", "status", "--namespace=serialspan", "deployment/controller", "--timeout="+kube.Limit.String())
		}},
		{"new cluster secret", w.renewSecret},
	})
	w.upgradeAtDevice(t)
}

// upgradeAtDevice runs a Helm upgrade that replaces all plugins and agents, including the device's owner. The
// controller keeps running, so it sees the outage. The application's pod must survive, although the device has
// evict set.
func (w *kubeFixture) upgradeAtDevice(t *testing.T) {
	w.MustKubectl("patch", "serialdevice", "attic-meter", "--type=merge", `--patch={"spec": {"evict": true}}`)
	// Data in flight may be lost when the owner restarts, so check only for duplication and reordering.
	there, back := w.trafficDuring(t, "meter", "attic-meter", []kubeChange{{"upgrade of the plugins and of the agent at the device", func() {
		isSame := w.samePod("default", "meter")
		w.upgrade("--set=agent.resources.requests.cpu=11m,plugin.resources.requests.cpu=6m")
		w.waitReady("attic-meter")
		isSame("an upgrade")
	}}})
	if there.Doubled+back.Doubled+there.Reordered+back.Reordered != 0 {
		t.Errorf("traffic during the upgrade: %s: %s; %s: %s; want nothing duplicated or reordered", there.Way, there, back.Way, back)
	}
	w.MustKubectl("delete", "deployment", "meter")
	w.MustKubectl("patch", "serialdevice", "attic-meter", "--type=merge", `--patch={"spec": {"evict": false}}`)
}

// upgrade runs "helm upgrade" with the given --set flag, and waits for the rollouts to finish.
func (w *kubeFixture) upgrade(set string) {
	w.t.Helper()
	if out, err := w.Helm("upgrade", "serialspan", kubeChart, "--plain-http", "--namespace=serialspan", "--reuse-values", set); err != nil {
		w.t.Fatalf("upgrade the chart: %v\n%s", err, out)
	}
	for _, part := range []string{"deployment/controller", "daemonset/plugin", "daemonset/agent"} {
		w.MustKubectl("rollout", "status", "--namespace=serialspan", part, "--timeout="+kube.Limit.String())
	}
}

// samePod records an application's current pod. The returned function fails the test if that pod has since
// stopped, been replaced or started terminating.
func (w *kubeFixture) samePod(namespace, name string) (check func(after string)) {
	pods := func() string {
		return w.MustKubectl("get", "pods", "--namespace="+namespace, "--selector=app="+name,
			"--output=jsonpath={range .items[*]}{.metadata.name} {.status.phase} {.metadata.deletionTimestamp};{end}")
	}
	before := pods()
	return func(after string) {
		w.t.Helper()
		if now := pods(); now != before {
			w.t.Fatalf("after %s the pods of %s are %q, want %q", after, name, now, before)
		}
		w.t.Logf("after %s the pod is still %s", after, before)
	}
}

// apiOutage stops the API server for 20 s while an application uses a device. No data may be lost.
func (w *kubeFixture) apiOutage(t *testing.T) {
	w.wantNoDataLoss(t, "zwave", "garage-zwave", []kubeChange{{"API server away for 20 s", func() {
		w.StopAPI()
		lab.Pass(t, 20*time.Second)
		w.StartAPI()
	}}})
}

// wantNoDataLoss applies the changes while an application uses the device, and checks that no data is lost, duplicated,
// reordered or corrupted.
func (w *kubeFixture) wantNoDataLoss(t *testing.T, name, device string, changes []kubeChange) {
	t.Helper()
	there, back := w.trafficDuring(t, name, device, changes)
	for _, f := range []*restart.Numbers{there, back} {
		if f.Missing() != 0 {
			t.Errorf("traffic %s: got %s, want none missing", f.Way, f)
		}
		if f.Doubled != 0 {
			t.Errorf("traffic %s: got %s, want none duplicated", f.Way, f)
		}
		if f.Reordered != 0 {
			t.Errorf("traffic %s: got %s, want none reordered", f.Way, f)
		}
		if f.Torn != 0 {
			t.Errorf("traffic %s: got %s, want none torn", f.Way, f)
		}
	}
}

// kubeChange is a named disruption to apply while an application is running.
type kubeChange struct {
	what string
	do   func()
}

// restart returns a function that replaces all pods of a workload, as an upgrade would.
func (w *kubeFixture) restart(what string) func() {
	return func() {
		w.MustKubectl("rollout", "restart", "--namespace=serialspan", what)
		w.MustKubectl("rollout", "status", "--namespace=serialspan", what, "--timeout="+kube.Limit.String())
	}
}

// trafficDuring starts an application on n2, and applies the changes while data flows continuously through its open PTY.
// It returns the traffic statistics for each direction.
func (w *kubeFixture) trafficDuring(t *testing.T, name, device string, changes []kubeChange) (there, back *restart.Numbers) {
	t.Helper()
	app, stick := w.open(name, "default", device, "kubernetes.io/hostname: n2"), w.sticks[device]
	defer func() { _ = app.Close() }()
	w.talk(app, stick)
	s := &restart.Fixture{T: t, Device: stick, App: app, StopSending: make(chan struct{})}
	there, back = s.Traffic()
	for _, c := range changes {
		t.Logf("%s: %v without data", c.what, s.Restart(c.do))
	}
	s.Finish()
	_ = stick.SetDeadline(time.Time{})
	t.Logf("%s: %s; %s: %s", there.Way, there, back.Way, back)
	return there, back
}

// accessControl checks that only one pod at a time gets a device, and that pods outside the device's spec.namespaces do
// not get it.
func (w *kubeFixture) accessControl(t *testing.T) {
	w.Apply(fmt.Sprintf(kubeApp, "second", "default", "garage-zwave", ""))
	w.waitPending(t, "second", "default", "cannot allocate all claims")
	first := w.connect("zwave", "default")
	w.talk(first, w.sticks["garage-zwave"])
	if out, err := w.garage.Run("console", "garage-zwave"); err == nil || !strings.Contains(out+err.Error(), "claim default/zwave") {
		t.Errorf("console on the garage host: got %q, %v; want an error that names claim default/zwave", out, err)
	}
	_ = first.Close()

	w.MustKubectl("patch", "serialdevice", "garage-zwave", "--type=merge", `--patch={"spec": {"namespaces": ["home"]}}`)
	w.MustKubectl("delete", "deployment", "zwave")
	w.waitPending(t, "second", "default", "serial device garage-zwave is not available to pods in namespace default; an administrator can add it to spec.namespaces of the SerialDevice")
	w.MustKubectl("create", "namespace", "home")
	w.open("third", "home", "garage-zwave", "").Close()
	w.MustKubectl("delete", "deployment", "second")

	w.sharedClaim(t)
	w.badName(t)
	t.Log(w.MustKubectl("describe", "serialdevice", "garage-zwave"))
}

// badName checks that the API server rejects a SerialDevice whose name would be invalid in a ResourceSlice.
func (w *kubeFixture) badName(t *testing.T) {
	for _, name := range []string{"garage.zwave", strings.Repeat("x", 64)} {
		out, err := w.Kubectl("create", "--filename="+lab.WriteTemp(t, "{apiVersion: serialspan.io/v1alpha1, kind: SerialDevice, metadata: {name: "+name+"}}"))
		if err == nil || !strings.Contains(err.Error(), "use '-' for") {
			t.Errorf("create SerialDevice %s: got %q, %v; want an error that explains valid names", name, out, err)
		}
	}
}

// userNamespace checks that a pod with hostUsers: false can use a device. The node's /usr does not support
// ID-mapped mounts, so the pod gets a copy of socat and its libraries.
func (w *kubeFixture) userNamespace(t *testing.T) {
	const copies = "/var/lib/docker/socat"
	w.n1.MustRun("sh", "-ec", `mkdir $0; cp --parents --dereference /usr/bin/socat $(ldd /usr/bin/socat | grep -o '/[^ ]*' | sed 's,^/lib,/usr/lib,') $0`, copies)
	w.Apply(strings.NewReplacer("      containers:", "      hostUsers: false\n      containers:", "{path: /usr}", "{path: "+copies+"/usr}").
		Replace(fmt.Sprintf(kubeApp, "mapped", "default", "attic-meter", "kubernetes.io/hostname: n1")))
	w.WaitFor("the pod with a user namespace", "rollout", "status", "deployment/mapped", "--timeout=5s")
	app := w.connect("mapped", "default")
	w.talk(app, w.sticks["attic-meter"])
	ids := strings.Fields(w.MustKubectl("exec", "deployment/mapped", "--", "socat", "-u", "OPEN:/proc/self/uid_map", "STDOUT"))
	if t.Logf("data in both directions in a pod with the uid_map %v", ids); len(ids) != 3 || ids[1] == "0" {
		t.Errorf("uid_map of the pod: got %v, want one range that does not start at the node's UID 0", ids)
	}
	_ = app.Close()
	w.MustKubectl("delete", "deployment", "mapped")
}

// kubeShared is a manifest with two pods that refer to the same ResourceClaim.
const kubeShared = `apiVersion: resource.k8s.io/v1
kind: ResourceClaim
metadata: {name: shared, namespace: home}
spec: {devices: {requests: [{name: stick, exactly: {deviceClassName: attic-meter.serialspan.io}}]}}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: sharing, namespace: home}
spec:
  replicas: 2
  selector: {matchLabels: {app: sharing}}
  template:
    metadata: {labels: {app: sharing}}
    spec:
      terminationGracePeriodSeconds: 1
      resourceClaims: [{name: stick, resourceClaimName: shared}]
      containers: [{name: app, image: tests/pause:1, resources: {claims: [{name: stick}]}}]
`

// sharedClaim checks that only one of two pods with the same claim runs, and that the other reports why it is pending.
func (w *kubeFixture) sharedClaim(t *testing.T) {
	w.Apply(kubeShared)
	w.waitPending(t, "sharing", "home", "a serial device serves one pod at a time; give each pod its own claim with resourceClaimTemplateName")
	wait.Within(t, "the other pod to run", kube.Limit, wait.Every(kube.Interval, func() error {
		out, err := w.Kubectl("get", "pods", "--namespace=home", "--selector=app=sharing", "--output=jsonpath={.items[*].status.phase}")
		if err == nil && out != "Pending Running" && out != "Running Pending" {
			err = errors.New("the pods are " + out)
		}
		return err
	}))
	w.MustKubectl("delete", "--namespace=home", "deployment/sharing", "resourceclaim/shared")
}

// waitPending polls "kubectl describe pod" until it shows the given reason why the application's pod is pending.
func (w *kubeFixture) waitPending(t *testing.T, name, namespace, why string) {
	t.Helper()
	wait.Within(t, name+" to wait", kube.Limit, wait.Every(kube.Interval, func() error {
		out, err := w.Kubectl("describe", "pod", "--show-events", "--namespace="+namespace, "--selector=app="+name)
		if err == nil && !strings.Contains(out, why) {
			err = errors.New(out)
		}
		return err
	}))
}

// kubeCaller is the manifest of an application that forwards its port 7000 to the TCP Service of a device.
const kubeCaller = `apiVersion: apps/v1
kind: Deployment
metadata: {name: caller, namespace: %s}
spec:
  selector: {matchLabels: {app: caller}}
  template:
    metadata: {labels: {app: caller}}
    spec:
      terminationGracePeriodSeconds: 1
      nodeSelector: {kubernetes.io/hostname: n1}
      containers:
      - name: app
        image: tests/pause:1
        command: [/usr/bin/socat, "TCP-LISTEN:7000,reuseaddr,fork", "TCP:attic-meter.serialspan:6638,connect-timeout=3"]
        volumeMounts: [{name: usr, mountPath: /usr, readOnly: true}]
      volumes: [{name: usr, hostPath: {path: /usr}}]
`

// tcpService checks that a device's Service requires spec.namespaces, and that only pods in those namespaces can
// connect to it.
func (w *kubeFixture) tcpService(t *testing.T) {
	w.MustKubectl("patch", "serialdevice", "attic-meter", "--type=merge", `--patch={"spec": {"service": true}}`)
	w.WaitFor("Served to be false without spec.namespaces", "wait", "--for=condition=Served=false", "serialdevice/attic-meter", "--timeout=1s")
	w.MustKubectl("patch", "serialdevice", "attic-meter", "--type=merge", `--patch={"spec": {"namespaces": ["home"]}}`)
	w.WaitFor("the Service", "wait", "--for=condition=Served", "serialdevice/attic-meter", "--timeout=1s")

	for _, namespace := range []string{"home", "default"} {
		w.Apply(fmt.Sprintf(kubeCaller, namespace))
		w.WaitFor("the caller", "rollout", "status", "--namespace="+namespace, "deployment/caller", "--timeout=5s")
	}
	wait.Within(t, "data in both directions through the Service", kube.Limit, wait.Every(kube.Interval, func() error { // a new Service is not reachable immediately
		app := w.connect("caller", "home")
		defer func() { _ = app.Close() }()
		return pingBothWays(app, w.sticks["attic-meter"])
	}))

	refused := w.connect("caller", "default")
	defer func() { _ = refused.Close() }()
	_ = refused.SetDeadline(time.Now().Add(20 * time.Second))
	if n, err := refused.Read(make([]byte, 1)); !errors.Is(err, io.EOF) {
		t.Errorf("read through a pod in a namespace that is not allowed: got %d bytes, %v; want EOF", n, err)
	}

	w.MustKubectl("delete", "deployment", "caller", "--namespace=home")
	w.MustKubectl("delete", "deployment", "caller")
	w.MustKubectl("patch", "serialdevice", "attic-meter", "--type=merge", `--patch={"spec": {"service": false}}`)
}

// uninstall checks that "helm uninstall" fails while a pod uses a device, and otherwise removes all of
// SerialSpan's objects but the SerialDevices. A new installation must then rejoin the same mesh.
func (w *kubeFixture) uninstall(t *testing.T) {
	args := []string{"uninstall", "serialspan", "--namespace=serialspan", "--timeout=" + kube.Limit.String()}
	out, err := w.Helm(args...)
	if err == nil || !strings.Contains(out+err.Error(), "garage-zwave  home/third") {
		t.Fatalf("helm uninstall while a pod has a device: %s, %v; want the pod's name", out, err)
	}
	w.cancelUninstall(t)

	w.MustKubectl("delete", "namespace", "home")
	if out, err := w.Helm(args...); err != nil {
		t.Fatalf("uninstall the chart with no device in use: %v\n%s", err, out)
	}
	wait.Within(t, "all objects to be removed", kube.Limit, wait.Every(kube.Interval, func() error {
		left := ""
		for kind := range strings.FieldsSeq(w.MustKubectl("api-resources", "--verbs=list", "--output=name")) {
			out, err := w.Kubectl("get", kind, "--all-namespaces", "--output=name", "--ignore-not-found")
			if err != nil {
				continue // this kind cannot be listed, or was just deleted
			}
			for name := range strings.Lines(out) {
				isKept := strings.HasPrefix(name, "serialdevice.") || strings.HasSuffix(name, "/serialdevices.serialspan.io\n") || strings.HasPrefix(name, "apiservice.")
				if strings.Contains(name, "serialspan") && !isKept && !strings.HasPrefix(name, "namespace/") && !strings.HasPrefix(name, "event") {
					left += name
				}
			}
		}
		if left != "" {
			return errors.New(left)
		}
		return nil
	}))

	w.install()
	w.waitReady("garage-zwave")
	if got := w.MustKubectl("get", "serialdevice", "garage-zwave", "--output=jsonpath={.spec.namespaces}"); got != `["home"]` {
		t.Errorf("the namespaces after the reinstall are %q, want those from before", got)
	}
	w.MustKubectl("patch", "serialdevice", "garage-zwave", "--type=merge", `--patch={"spec": {"namespaces": null}}`) // for the later steps
}
