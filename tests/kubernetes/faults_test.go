package kubernetes

import (
	"errors"
	"fmt"
	"net"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/serialspan/serialspan/tests/internal/kube"
	"github.com/serialspan/serialspan/tests/internal/lab"
	"github.com/serialspan/serialspan/tests/internal/traffic"
	"github.com/serialspan/serialspan/tests/wait"
)

// failover powers off the node that runs both an application and the controller. A replacement pod must start on
// the other node and get the device, although the first pod never released it.
func (w *kubeFixture) failover(t *testing.T) {
	const controlPlane = "node-role.kubernetes.io/control-plane:NoSchedule"
	w.MustKubectl("cordon", "n1")
	w.MustKubectl("taint", "node", "n2", controlPlane)
	w.upgrade("--set=failover.after=10s")
	w.waitController("n2")
	w.MustKubectl("taint", "node", "n2", controlPlane+"-")

	app := w.open("furnace", "home", "attic-meter", "")
	w.MustKubectl("uncordon", "n1")
	w.talk(app, w.sticks["attic-meter"])
	_ = app.Close()

	off := time.Now()
	w.PowerOff("n2")
	wait.Within(t, "the replacement pod to run on n1", 4*time.Minute, wait.Every(kube.Interval, func() error {
		out, err := w.Kubectl("get", "pods", "--namespace=home", "--selector=app=furnace", "--output=jsonpath={.items[*].spec.nodeName} {.items[*].status.phase}")
		if err == nil && out != "n1 Running" {
			err = errors.New("node and phase of the pods: " + out)
		}
		return err
	}))

	app = w.connect("furnace", "home")
	w.talk(app, w.sticks["attic-meter"])
	t.Logf("power gone at the node of the application and the controller: data %.0f s later", time.Since(off).Seconds())
	_ = app.Close()

	w.PowerOn("n2")
	w.MustKubectl("rollout", "status", "--namespace=serialspan", "daemonset/plugin", "--timeout=120s")
	w.MustKubectl("delete", "deployment", "--namespace=home", "furnace", "--cascade=foreground")
}

// waitController waits until the controller has exactly one pod, on the given node.
func (w *kubeFixture) waitController(node string) {
	w.t.Helper()
	wait.Within(w.t, "the controller on "+node, kube.Limit, wait.Every(kube.Interval, func() error {
		out, err := w.Kubectl("get", "pods", "--namespace=serialspan", "--selector=serialspan.io/part=controller", "--output=jsonpath={.items[*].spec.nodeName}")
		if err == nil && out != node {
			err = errors.New("controller pods are on " + out)
		}
		return err
	}))
}

// reinstall gives a host a new identity under its old name. After the kubectl command that the SerialDevice's
// status suggests, a pod must be able to use the host's stick. The device's name contains a dot, so the controller
// has to convert it for Kubernetes.
func (w *kubeFixture) reinstall(t *testing.T) {
	stick := lab.NewTTY(t)
	old := w.joinAs("barn", lab.Device("barn.pump", stick.Path))
	w.waitReady("barn-pump")

	old.Stop()
	again := w.joinAs("barn", lab.Device("barn.pump", stick.Path))
	var command string
	wait.Within(t, "the command that accepts the stick", kube.Limit, wait.Every(kube.Interval, func() error {
		message, err := w.Kubectl("get", "serialdevice", "barn-pump", `--output=jsonpath={.status.conditions[?(@.type=="Ready")].message}`)
		_, command, _ = strings.Cut(message, "Only if you reinstalled it, accept the first: kubectl ")
		if err == nil && command == "" {
			err = fmt.Errorf("the Ready condition has the message %q", message)
		}
		return err
	}))

	words, patch, _ := strings.Cut(command, "'")
	w.MustKubectl(append(strings.Fields(words), strings.Trim(patch, "'\n"))...)
	w.waitReady("barn-pump")

	app := w.open("pump", "default", "barn-pump", "kubernetes.io/hostname: n2")
	w.talk(app, stick)
	_ = app.Close()
	w.MustKubectl("delete", "deployment", "pump", "--cascade=foreground")
	again.Stop()
}

// olderKubernetes makes the API server emulate Kubernetes 1.35. The controller must report in the Limits condition that
// resource limits are unsupported, and clear that message when the emulation ends.
func (w *kubeFixture) olderKubernetes(t *testing.T) {
	says := func(want string) {
		t.Helper()
		w.restart("deployment/controller")()
		wait.Within(t, "the Limits condition", kube.Limit, wait.Every(kube.Interval, func() error {
			is, err := w.Kubectl("get", "serialdevice", "attic-meter", `--output=jsonpath={.status.conditions[?(@.type=="Limits")].message}`)
			if err != nil {
				return err
			}
			if !strings.HasPrefix(is, want) {
				return fmt.Errorf("message of the Limits condition: got %q, want the prefix %q", is, want)
			}
			if want == "" && is != "" {
				return fmt.Errorf("message of the Limits condition: got %q, want none", is)
			}
			return nil
		}))
	}

	w.StopAPI()
	w.StartAPI("--emulated-version=1.35")
	w.MustKubectl("delete", "deviceclasses", "--all") // the API server would keep the unsupported field in existing objects
	says("Kubernetes before 1.36 does not support resource limits for devices")

	w.StopAPI()
	w.StartAPI()
	says("")
}

// manyDevices is more devices than fit in one ResourceSlice.
const manyDevices = 200

// largeInventory publishes 200 devices at once, and uses four of them concurrently.
func (w *kubeFixture) largeInventory(t *testing.T) {
	w.useMany(t, w.publishMany(t), func() {})
}

// publishMany starts an agent that publishes manyDevices devices, and waits until all of them are ready.
func (w *kubeFixture) publishMany(t testing.TB) (sticks []*lab.TTY) {
	var rules []lab.Settings
	for i := range manyDevices {
		sticks = append(sticks, lab.NewTTY(t))
		rules = append(rules, lab.Settings{"match": lab.Settings{"path": sticks[i].Path}, "name": fmt.Sprintf("row-%03d", i)})
	}

	began := time.Now()
	w.joinAs("barn", lab.Settings{"publish": "listed", "rules": rules})
	wait.Within(t, "all devices", kube.Limit, wait.Every(kube.Interval, func() error {
		out := w.MustKubectl("get", "serialdevices", `--output=jsonpath={range .items[*]}{.metadata.name} {.status.conditions[?(@.type=="Ready")].status}{"\n"}{end}`)
		ready := 0
		for line := range strings.Lines(out) {
			if strings.HasPrefix(line, "row-") && strings.HasSuffix(line, " True\n") {
				ready++
			}
		}
		if ready != manyDevices {
			return fmt.Errorf("%d are ready", ready)
		}
		return nil
	}))
	t.Logf("%d devices ready %.1f s after their agent was started", manyDevices, time.Since(began).Seconds())
	return sticks
}

// useMany starts four applications. Each sends 16 bytes each way every 20 ms, for at least a
// second and until meanwhile returns.
func (w *kubeFixture) useMany(t testing.TB, sticks []*lab.TTY, meanwhile func()) {
	const sessions = 4
	var apps []net.Conn
	began := time.Now()
	for i := range sessions { // use the last devices, which are in the last ResourceSlice
		apps = append(apps, w.open(fmt.Sprint("row-", i), "default", fmt.Sprintf("row-%03d", manyDevices-1-i), "kubernetes.io/hostname: n2"))
		w.talk(apps[i], sticks[manyDevices-1-i])
	}
	t.Logf("%d applications one after the other: %.1f s", sessions, time.Since(began).Seconds())

	var all sync.WaitGroup
	measured := make(chan struct{})
	for i, app := range apps {
		all.Go(func() {
			for open := true; open; {
				traffic.Talk(t, app, sticks[manyDevices-1-i], time.Second)
				select {
				case <-measured:
					open = false
				default:
				}
			}
		})
	}

	meanwhile()
	close(measured)
	all.Wait()

	for i, app := range apps {
		_ = app.Close()
		w.MustKubectl("delete", "deployment", fmt.Sprint("row-", i))
	}
}
