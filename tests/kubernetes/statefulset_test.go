package kubernetes

import (
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/serialspan/serialspan/tests/internal/lab"
)

// statefulSetVolume stands in for the cluster's storage.
const statefulSetVolume = `{apiVersion: v1, kind: PersistentVolume, metadata: {name: statefulset},
 spec: {capacity: {storage: 1Gi}, accessModes: [ReadWriteOnce], hostPath: {path: /var/lib/statefulset, type: DirectoryOrCreate}}}`

// statefulSetStandIn makes the example run socat as kubeApp does, with a device that no other pod holds.
var statefulSetStandIn = strings.NewReplacer(
	"garage-zwave", "attic-meter",
	"image: ghcr.io/zwave-js/zwave-js-ui:11", `image: tests/pause:1
        command: [/usr/bin/socat, "TCP-LISTEN:7000,reuseaddr", "$(ZWAVE_PORT),rawer"]`,
	"/usr/src/app/store}", "/store}, {name: usr, mountPath: /usr, readOnly: true}",
	"containers:", `terminationGracePeriodSeconds: 1
      volumes: [{name: usr, hostPath: {path: /usr}}]
      containers:`,
)

// statefulSet applies the manual's StatefulSet while every node has the taint that it tolerates. Its pod must get the
// device, although a pod without the toleration requested it first.
func (w *kubeFixture) statefulSet(t *testing.T) {
	example, err := os.ReadFile("../../deploy/kubernetes/examples/statefulset.yaml")
	if err != nil {
		t.Fatal(err)
	}
	manifest := lab.WriteTemp(t, statefulSetStandIn.Replace(string(example)))

	const taint = "dedicated=home:NoSchedule"
	w.MustKubectl("taint", "node", "n1", "n2", taint)
	w.Apply(fmt.Sprintf(kubeApp, "intolerant", "home", "attic-meter", ""))
	w.waitPending(t, "intolerant", "home", "untolerated taint")

	w.Apply(statefulSetVolume)
	w.MustKubectl("apply", "--filename="+manifest)
	w.WaitFor("the StatefulSet's pod", "wait", "--for=condition=Ready", "--namespace=home", "pod/zwave-js-ui-0", "--timeout=5s")
	app := w.connect("zwave-js-ui", "home")
	w.talk(app, w.sticks["attic-meter"])
	_ = app.Close()

	w.MustKubectl("delete", "deployment", "intolerant", "--namespace=home", "--cascade=foreground")
	w.MustKubectl("delete", "--filename="+manifest, "--cascade=foreground")
	w.MustKubectl("taint", "node", "n1", "n2", taint+"-")
}
