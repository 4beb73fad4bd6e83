package kubernetes

import (
	"strings"
	"testing"
	"time"

	"github.com/serialspan/serialspan/tests/internal/lab"
	"github.com/serialspan/serialspan/tests/internal/usbip"
	"github.com/serialspan/serialspan/tests/internal/vm"
	"github.com/serialspan/serialspan/tests/internal/vmagent"
	"github.com/serialspan/serialspan/tests/internal/zwavetest"
)

// kubeDriver is a Deployment that runs zwave_driver.cjs. The script and its modules come from the node's /opt.
const kubeDriver = `apiVersion: apps/v1
kind: Deployment
metadata: {name: driver}
spec:
  strategy: {type: Recreate}
  selector: {matchLabels: {app: driver}}
  template:
    metadata: {labels: {app: driver}}
    spec:
      terminationGracePeriodSeconds: 1
      nodeSelector: {kubernetes.io/hostname: n2}
      securityContext: {runAsUser: 1000, runAsNonRoot: true}
      containers:
      - name: driver
        image: tests/pause:1
        command: [/usr/bin/node, /opt/clients/zwave_driver.cjs, /dev/serialspan/house-zwave, /tmp, "0"]
        env: [{name: NODE_PATH, value: /opt/node_modules}, {name: HOME, value: /tmp}]
        stdin: true
        resources: {limits: {serialspan.io/house-zwave: 1}}
        volumeMounts: [{name: usr, mountPath: /usr, readOnly: true}, {name: opt, mountPath: /opt, readOnly: true}, {name: tmp, mountPath: /tmp}]
      volumes: [{name: usr, hostPath: {path: /usr}}, {name: opt, hostPath: {path: /opt}}, {name: tmp, emptyDir: {}}]
`

// zwave runs Z-Wave JS in a pod, with a USB stick on a host outside Kubernetes, and then moves the stick to
// another host. Writes must resume without a restart of the pod.
func (w *kubeFixture) zwave(t *testing.T) {
	stick := usbip.New(usbip.Config{VID: 0x0658, PID: 0x0200, Serial: "HOUSE1"})
	t.Cleanup(func() { _ = stick.Close() })
	said := zwavetest.RunStick(t, w.network.Host("control"), w.modules, 5555, zwavetest.DiscardWhileUnplugged{Device: stick})

	var machines []*vm.VM
	for _, name := range []string{"shed", "attic"} {
		v := vm.Start(t, vm.Config{
			Name: name, Files: vmagent.Files(t, w.secretFile()), NICs: []vm.NIC{vm.InPlaceOf(t, w.network.Host(name))}, USBIP: true, Disk: vm.NewDisk(t),
		})
		vmagent.Start(t, v, name, lab.Settings{
			"cluster": lab.Settings{"join": []string{w.network.Host("n1").Addr.String()}},
			"devices": lab.Settings{"rules": []lab.Settings{{"match": lab.Settings{"serial": "HOUSE1"}, "name": "house-zwave"}}},
		})
		machines = append(machines, v)
	}

	unplug := machines[0].PlugUSB(stick)
	w.waitReady("house-zwave")
	w.Apply(kubeDriver)
	w.WaitFor("the driver", "rollout", "status", "deployment/driver", "--timeout=5s")

	driver := w.follow(t, "deployment/driver")
	driver.Await(t, 50)
	first, _, _ := strings.Cut(driver.Output.String(), "write 0")
	if strings.Count(driver.Output.String(), "failed ") != 0 || !strings.Contains(first, "ready") {
		t.Errorf("want the driver to be ready before its first write, and no failures; got:\n%s", driver.Output)
	}
	t.Logf("Z-Wave JS in a pod: interview complete, %d writes without a failure", strings.Count(driver.Output.String(), "write "))

	before, heard := driver.Output.String(), len(said.String())
	unplug()
	machines[1].PlugUSB(stick)
	plugged := time.Now()
	driver.Await(t, 2)
	t.Logf("stick moved to the attic: the next two writes were answered after %v; %d writes failed, %d resets of the stick", time.Since(plugged).Round(time.Millisecond),
		strings.Count(driver.Output.String(), "failed ")-strings.Count(before, "failed "), strings.Count(said.String()[heard:], "host "+zwavetest.SoftReset))
	driver.Await(t, 20)
	if restarts := w.MustKubectl("get", "pods", "--selector=app=driver", "--output=jsonpath={.items[*].status.containerStatuses[*].restartCount}"); restarts != "0" {
		t.Errorf("restart count of the driver's pod: got %q, want 0", restarts)
	}

	t.Log(w.MustKubectl("get", "serialdevices", "house-zwave", "--output=wide"))
	if out := w.MustKubectl("describe", "serialdevice", "house-zwave"); !strings.Contains(out, "now plugged in at attic, previously at shed") {
		t.Errorf("kubectl describe does not say that the stick has moved:\n%s", out)
	}
	w.MustKubectl("delete", "deployment", "driver", "--wait", "--cascade=foreground")
}

// follow returns a zwavetest.Driver that reads its output from the pod's log.
func (w *kubeFixture) follow(t *testing.T, pod string) *zwavetest.Driver {
	t.Helper()
	d := &zwavetest.Driver{Output: &lab.Buffer{}, Done: make(chan error, 1)}
	cmd := w.Command("logs", "--follow", pod)
	cmd.Stdout, cmd.Stderr = d.Output, d.Output
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	go func() { d.Done <- cmd.Wait() }()
	t.Cleanup(func() {
		_ = cmd.Process.Kill()
		<-d.Done
	})
	return d
}
