package kubernetes

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/serialspan/serialspan/tests/internal/kube"
	"github.com/serialspan/serialspan/tests/internal/lab"
	"github.com/serialspan/serialspan/tests/internal/releases"
	"github.com/serialspan/serialspan/tests/wait"
)

// serialDevice returns the manifest of a SerialDevice.
func serialDevice(name, spec string) string {
	return fmt.Sprintf("---\n{apiVersion: serialspan.io/v1alpha1, kind: SerialDevice, metadata: {name: %s}, spec: {%s}}\n", name, spec)
}

// generator is an adapter without a serial number. The furnace has the same model in the same port of a different node.
var generator = serialDevice("generator", `node: n1, namespaces: [home],
 rule: {match: {vid: "1a86", pid: "7523", port: "1-2"}, line: 9600n81, protocol: modbus, allow: [n2, n3]}`)

const readyPath = `{.status.conditions[?(@.type=="Ready")].status}`

// TestDeclaredDevices runs a homelab whose devices exist only as manifests, through repairs that need no command on a node.
//
// The test is not parallel, because its nodes would share their cgroups with those of TestKubernetes.
func TestDeclaredDevices(t *testing.T) {
	h := newHomelab(t)
	defer h.logStateOnFailure() // deferred, because it needs the API server, which a cleanup stops
	h.plug("n1", "ttyUSB0", "1-2", "1a86:7523", "")
	h.plug("n2", "ttyUSB2", "1-2", "1a86:7523", "")
	h.plug("n1", "ttyACM0", "1-1", "0658:0200", "HOUSE1")

	for _, step := range []struct { // not subtests, because later steps depend on earlier ones
		name string
		do   func(*testing.T)
	}{
		{"upgrade", h.upgradeFromRelease}, {"typos", h.typos}, {"own SerialHost", h.ownHostOnly}, {"declare", h.declare},
		{"rotate and wipe", h.rotateAndWipe}, {"delete", h.deleteAndApply}, {"move and replace", h.moveAndReplace},
		{"drain", h.drain}, {"reinstall", h.reinstallChart}, {"idle", h.idle}, {"memory", h.memory},
	} {
		began := time.Now()
		step.do(t)
		t.Logf("%s took %.0f s", step.name, time.Since(began).Seconds())
	}
}

// upgradeFromRelease checks that an upgrade from the chart of 0.12.0 keeps a restricted object. TestHelmUpgrade checks the pods.
func (h *homelab) upgradeFromRelease(t *testing.T) {
	h.installChart(releasedChart(t, releases.V0120))
	h.Apply(serialDevice("lock", "namespaces: [home]"))
	owner := h.MustKubectl("get", "clusterrole", "serialspan", "--output=jsonpath={.metadata.uid}")
	uid := h.MustKubectl("get", "serialdevice", "lock", "--output=jsonpath={.metadata.uid}")
	h.MustKubectl("patch", "serialdevice", "lock", "--type=merge", // the owner that the controller of 0.12.0 sets
		`--patch={"metadata": {"ownerReferences": [{"apiVersion": "rbac.authorization.k8s.io/v1", "kind": "ClusterRole", "name": "serialspan", "uid": "`+owner+`"}]}}`)

	h.installChart(kubeChart)
	h.awaitGet(uid+` ["home"]`, "{.metadata.uid} {.spec.namespaces} {.metadata.ownerReferences}", "serialdevice", "lock")
	h.awaitGet("3 3 3", "{.items[*].status.members}", "serialhosts")
}

func (h *homelab) typos(t *testing.T) {
	for spec, want := range map[string]string{
		`node: n1, rule: {match: {port: "1-2"}, alow: [n2]}`:       "alow",
		`node: n1, rule: {match: {port: "1-2"}, protocol: modbos}`: "Unsupported value",
		`node: n1, rule: {match: {port: "1-2", pid: 7523}}`:        "must be of type string",
		`node: n1, rule: {match: {vid: "1a86", pid: "7523"}}`:      "add serial, port or path",
		`node: n1, rule: {connect: "unix:/run/a.sock"}`:            "spec.rule.connect",
		`rule: {match: {port: "1-2"}}`:                             "set node",

		`node: n1, rule: {match: {path: /dev/ttyS1}, line: 9600, dtr: off, max_stale: off, hold: 1m30s, history: 1MB, rs485: {on: true}}`: "",
	} {
		_, err := h.Kubectl("apply", "--dry-run=server", "--filename="+lab.WriteTemp(t, serialDevice("typo", spec)))
		if (err == nil) != (want == "") || (err != nil && !strings.Contains(err.Error(), want)) {
			t.Errorf("apply %s: got the error %v, want %q", spec, err, want)
		}
	}
}

// ownHostOnly tries to change the SerialHost of n1 with three tokens of the plugin's account.
func (h *homelab) ownHostOnly(t *testing.T) {
	change := lab.WriteTemp(t, `{"apiVersion": "serialspan.io/v1alpha1", "kind": "SerialHost", "metadata": {"name": "n1"}, "status": {"version": "0"}}`)
	for node, wantAllowed := range map[string]bool{"n1": true, "n2": false, "": false} {
		args := []string{"create", "token", "plugin", "--namespace=serialspan"}
		if node != "" {
			pod := h.MustKubectl("get", "pods", "--namespace=serialspan", "--selector=serialspan.io/part=plugin",
				"--field-selector=spec.nodeName="+node, "--output=jsonpath={.items[0].metadata.name}")
			args = append(args, "--bound-object-kind=Pod", "--bound-object-name="+pod)
		}

		token := strings.TrimSpace(h.MustKubectl(args...))
		_, err := h.Kubectl("--token="+token, "apply", "--server-side", "--force-conflicts", "--dry-run=server", "--validate=false", "--filename="+change)
		if (err == nil) != wantAllowed || (err != nil && !strings.Contains(err.Error(), "only the SerialHost of its own node")) {
			t.Errorf("apply with a token of node %q: got the error %v, want it to be allowed: %v", node, err, wantAllowed)
		}
	}
}

func (h *homelab) declare(t *testing.T) {
	if out := h.MustKubectl("describe", "serialhost", "n1"); !strings.Contains(out, `vid: "1a86", pid: "7523"`) {
		t.Errorf("kubectl describe lacks the adapter's match:\n%s", out)
	}

	for name, manifest := range map[string]string{
		"generator": generator,
		"furnace":   serialDevice("furnace", `node: n2, rule: {match: {vid: "1a86", pid: "7523", port: "1-2"}, line: 9600n81, protocol: modbus}`),
		"zwave":     serialDevice("zwave", `namespaces: [home], rule: {match: {serial: HOUSE1}}`),
		"meter":     serialDevice("meter", `namespaces: [home], rule: {connect: "tcp://`+h.gateway+`", standby: true, protocol: modbus}`),
	} {
		h.Apply(manifest)
		began := time.Now()
		h.MustKubectl("wait", "--for=condition=Ready", "serialdevice/"+name, "--timeout="+kube.Limit.String())
		t.Logf("%s was ready %v after its apply", name, time.Since(began).Round(time.Millisecond))
	}

	h.startPoller("generator", "home", "generator")
	h.startPoller("meter", "home", "meter")
	h.Apply(fmt.Sprintf(claimingApp, "zwave", "home", "zwave", `[/usr/bin/node, /opt/clients/zwave_driver.cjs, /dev/serialspan/zwave, /tmp, "0"]`))
	h.wantAllWorking()
	t.Log("\n" + h.MustKubectl("get", "serialdevices,serialhosts", "--output=wide"))
}

// rotateAndWipe rotates the secret, restores the old one as a sync does, and then wipes the node that has the controller and
// two devices. Finally it puts the old state back.
func (h *homelab) rotateAndWipe(t *testing.T) {
	h.MustKubectl("cordon", "n2", "n3")
	h.restart("deployment/controller")()
	h.MustKubectl("uncordon", "n2", "n3")

	latest := func() string {
		out, _ := h.Kubectl("get", "secret", "serialspan-latest", "--namespace=serialspan", "--output=jsonpath={.data.secret}") // empty at first
		return out
	}
	wait.Until(t, "the Secret serialspan-latest", func() bool { return latest() != "" })
	before := latest()
	h.MustKubectl("exec", "--namespace=serialspan", "daemonset/agent", "--", "/serialspan", "secret", "rotate")
	wait.Until(t, "the new secret in serialspan-latest", func() bool { return latest() != before })
	h.Apply(h.secret)

	oldID := h.MustKubectl("get", "serialhost", "n1", "--output=jsonpath={.status.nodeID}")
	checkSamePod := h.samePod("home", "generator")
	swap := func(script string) {
		h.nodes["n1"].Write("/etc/before-kubelet.sh", script)
		h.PowerOff("n1")
		heartbeat := func() string {
			return h.MustKubectl("get", "node", "n1", `--output=jsonpath={.status.conditions[?(@.type=="Ready")].lastHeartbeatTime}`)
		}
		before := heartbeat()
		h.PowerOn("n1") // returns at once, because the node still counts as ready
		wait.Within(t, "the kubelet's first report", kube.Limit, wait.Every(kube.Interval, func() error {
			if heartbeat() == before {
				return errors.New("the last one is from " + before)
			}
			return nil
		}))
		t.Logf("the poller had its device %v after the kubelet's first report", h.wantValues("generator", generatorValue).Round(time.Second))
		h.wantAllWorking()
		checkSamePod("the swap")
		h.awaitGet("", "{.items[*].status.codes}", "serialhosts")
	}
	swap("mv /var/lib/serialspan /var/lib/old-card")
	h.awaitGet(oldID, "{.status.previousNodeIDs[0]}", "serialhost", "n1")
	swap("rm -r /var/lib/serialspan; mv /var/lib/old-card /var/lib/serialspan")
	h.awaitGet(oldID, "{.status.nodeID}", "serialhost", "n1")
}

// deleteAndApply deletes a restricted device under its pod. The port must stay unpublished, and the pod get it back.
func (h *homelab) deleteAndApply(t *testing.T) {
	h.MustKubectl("delete", "serialdevice", "generator")
	h.awaitGet("its SerialDevice restricted access, and is deleted or invalid", "{.status.unpublished[*].reason}", "serialhost", "n1")
	if out := h.MustKubectl("get", "serialdevices", "--output=name"); strings.Contains(out, "generator") {
		t.Errorf("the deleted object is back:\n%s", out)
	}

	h.Apply(generator)
	h.wantValues("generator", generatorValue)
}

func (h *homelab) moveAndReplace(*testing.T) {
	h.sysfs["n1"].Unplug("1-1")
	h.sysfs["n1"].Unplug("1-2")
	h.awaitGet("False", readyPath, "serialdevice", "zwave")
	h.awaitGet("False", readyPath, "serialdevice", "generator")

	h.plug("n2", "ttyACM0", "1-3", "0658:0200", "HOUSE1")
	h.plug("n1", "ttyUSB1", "1-2", "1a86:7523", "")
	h.awaitGet("n2 True", "{.status.node} "+readyPath, "serialdevice", "zwave")
	h.wantAllWorking()
}

// drain moves the pods off n3. The generator's pod must go to n2, and be reported when allow no longer has that node.
func (h *homelab) drain(*testing.T) {
	h.MustKubectl("cordon", "n2")
	h.MustKubectl("drain", "n3", "--ignore-daemonsets", "--delete-emptydir-data", "--timeout="+kube.Limit.String())
	h.awaitGet("False", `{.items[*].status.conditions[?(@.type=="PodScheduled")].status}`, "pods", "--namespace=home", "--selector=app=generator")
	h.MustKubectl("uncordon", "n2")
	h.wantAllWorking()
	h.awaitGet("n2", "{.items[*].spec.nodeName}", "pods", "--namespace=home", "--selector=app=generator")
	h.MustKubectl("uncordon", "n3")

	const freePath = `{.status.conditions[?(@.type=="Free")].reason}`
	h.Apply(strings.Replace(generator, "[n2, n3]", "[n3]", 1))
	h.awaitGet("NotAllowed", freePath, "serialdevice", "generator")
	h.Apply(generator)
	h.awaitGet("InUse", freePath, "serialdevice", "generator")
}

// reinstallChart uninstalls and installs the chart while a pod of an unlisted namespace waits for a device.
func (h *homelab) reinstallChart(t *testing.T) {
	const refusal = "serial device generator is not available to pods in namespace guest"
	h.MustKubectl("scale", "deployment", "--all", "--namespace=home", "--replicas=0")
	h.awaitGet("", "{.items[*].metadata.name}", "pods,resourceclaims", "--namespace=home")
	h.startPoller("lurker", "guest", "generator")
	h.waitPending(t, "lurker", "guest", refusal)

	objects := func() string {
		return h.MustKubectl("get", "serialdevices", "--output=jsonpath={range .items[*]}{.metadata.uid} {.spec.namespaces};{end}")
	}
	before := objects()
	if out, err := h.Helm("uninstall", "serialspan", "--namespace=serialspan", "--wait", "--timeout="+kube.Limit.String()); err != nil {
		t.Fatalf("uninstall the chart: %v\n%s", err, out)
	}
	h.awaitGet("", "{.items[*].metadata.name}", "resourceslices")
	h.installChart(kubeChart)
	h.waitReady("generator")

	h.MustKubectl("scale", "deployment", "--all", "--namespace=home", "--replicas=1")
	h.wantAllWorking()
	h.awaitGet("Pending", "{.items[*].status.phase}", "pods", "--namespace=guest")
	if now := objects(); now != before {
		t.Errorf("the SerialDevices after the reinstall are %q, want %q", now, before)
	}
	h.MustKubectl("delete", "deployment", "lurker", "--namespace=guest")
}

// idle checks that nothing is written for a minute, while a node with devices is off.
func (h *homelab) idle(t *testing.T) {
	h.MustKubectl("delete", "deployment", "--all", "--namespace=home", "--cascade=foreground")
	h.MustKubectl("cordon", "n1")
	h.restart("deployment/controller")()
	h.nodes["n1"].Write("/etc/before-kubelet.sh", "")
	h.PowerOff("n1")
	for _, node := range []string{"n2", "n3"} {
		h.awaitGet("2 node-offline", "{.status.members} {.status.codes}", "serialhost", node)
	}
	h.waitReady("meter")
	lab.Pass(t, 30*time.Second) // the problem's text changes when its agent stops probing

	before := h.versions()
	lab.Pass(t, time.Minute)
	if now := h.versions(); now != before {
		t.Errorf("objects were written in an idle minute; before:\n%safter:\n%s", before, now)
	}
	h.PowerOn("n1")
	h.MustKubectl("uncordon", "n1")
}

// memory declares 10 and then 250 devices on one node, and logs the memory and idle CPU time of the chart's containers.
func (h *homelab) memory(t *testing.T) {
	for _, count := range []int{10, 250} {
		var manifests strings.Builder
		for i := range count {
			manifests.WriteString(serialDevice(fmt.Sprint("many-", i), fmt.Sprintf(`node: n3, rule: {connect: "tcp://127.0.0.1:%d", close_unused: true}`, 20000+i)))
		}
		h.Apply(manifests.String())
		wait.Within(t, "the devices to be published", kube.Limit, wait.Every(kube.Interval, func() error {
			out, err := h.Kubectl("get", "serialdevices", "--output=jsonpath={.items[*].spec.hardware}")
			if got := strings.Count(out, "tcp://127.0.0.1:"); err == nil && got != count {
				err = fmt.Errorf("%d have hardware", got)
			}
			return err
		}))

		lab.Pass(t, 20*time.Second) // the kubelets sample every 10 s
		before := h.Usage("serialspan")
		lab.Pass(t, 20*time.Second)
		usage := h.Usage("serialspan")
		for _, name := range slices.Sorted(maps.Keys(usage)) {
			from, to := before[name], usage[name]
			t.Logf("%d devices: %s: %.1f MB, %.1f %% of a core", count, name, float64(to.Memory)/1e6, 100*(to.CPU-from.CPU).Seconds()/to.At.Sub(from.At).Seconds())
		}
	}
}
