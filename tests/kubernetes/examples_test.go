package kubernetes

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/serialspan/serialspan/registry/naming"
	"github.com/serialspan/serialspan/tests/internal/artifacts"
	"github.com/serialspan/serialspan/tests/internal/kube"
	"github.com/serialspan/serialspan/tests/internal/lab"
	"github.com/serialspan/serialspan/tests/internal/talosext"
	"github.com/serialspan/serialspan/tests/wait"
)

// extension replaces the chart's agent on n1 with the Talos system extension, and labels the node as Talos would.
// A pod on n1 must still be able to use a device. The extension keeps running, so that later steps test the plugin
// and the Services with it.
func (w *kubeFixture) extension(t *testing.T) {
	e := talosext.Unpack(t)
	w.MustKubectl("label", "node", "n1", "extensions.talos.dev/serialspan="+artifacts.NewestVersion(t))
	w.waitAgentsOn("n2")

	const root = "/opt/extension"
	w.n1.MustRun("mkdir", root)
	w.n1.Copy(filepath.Join(e.Dir, talosext.ServiceRoot, e.Container.Entrypoint), filepath.Join(root, e.Container.Entrypoint))
	w.n1.MustRun("chmod", "755", filepath.Join(root, e.Container.Entrypoint))

	words := append([]string{"exec", "env", "-i"}, e.Container.Environment...)
	for _, variable := range talosext.ManualEnvironment(t, w.secretFile(), w.network.Host("n2").Addr.String(), "") {
		words = append(words, naming.ShellWord(strings.Replace(variable, "garage-zwave", "attic-meter", 1)))
	}
	words = append(append(words, "/usr/sbin/chroot", root, e.Container.Entrypoint), e.Container.Args...)
	w.n1.Write("/opt/extension.sh", e.RootScript(root, "")+strings.Join(words, " ")+"\n")
	w.n1.MustRun("systemd-run", "--unit=ext-serialspan", "unshare", "--mount", "--propagation=private", "sh", "/opt/extension.sh")

	app := w.open("meter", "default", "attic-meter", "kubernetes.io/hostname: n1")
	w.talk(app, w.sticks["attic-meter"])
	_ = app.Close()
	w.MustKubectl("delete", "deployment", "meter", "--cascade=foreground")
}

// octoprintVolume stands in for the cluster's storage.
const octoprintVolume = `{apiVersion: v1, kind: PersistentVolume, metadata: {name: octoprint},
 spec: {capacity: {storage: 2Gi}, accessModes: [ReadWriteOnce], hostPath: {path: /var/lib/octoprint, type: DirectoryOrCreate}}}`

// octoprintWithoutInit is a JSON patch that removes the init container, whose command the stand-in image lacks.
const octoprintWithoutInit = `[{"op": "remove", "path": "/spec/template/spec/initContainers"}]`

// octoprintByLimit is a JSON patch that makes OctoPrint request its device with a resource limit instead of a
// claim.
const octoprintByLimit = `[{"op": "remove", "path": "/spec/template/spec/resourceClaims"},
 {"op": "add", "path": "/spec/template/metadata/labels/asks", "value": "limit"},
 {"op": "replace", "path": "/spec/template/spec/containers/0/resources", "value": {"limits": {"serialspan.io/workshop-printer": "1"}}}]`

// octoprint applies the manual's OctoPrint manifest, with a stand-in image, before the printer exists. The pod
// must start when the printer is plugged in, survive outages, and be evicted when the printer is unplugged. The
// second round uses a resource limit, because Kubernetes evicts such pods through a different code path.
func (w *kubeFixture) octoprint(t *testing.T) {
	w.AddPause("docker.io/octoprint/octoprint:1.11")
	w.Apply(octoprintVolume)
	w.MustKubectl("apply", "--filename=../../deploy/kubernetes/examples/octoprint.yaml")
	w.MustKubectl("patch", "deployment", "octoprint", "--namespace=home", "--type=json", "--patch="+octoprintWithoutInit)
	plug, printer := filepath.Join(t.TempDir(), "ttyPrinter"), lab.NewTTY(t)
	workshop := w.joinAs("workshop", lab.Settings{"rules": []lab.Settings{{"match": lab.Settings{"path": plug}, "name": "workshop-printer", "profile": "printer"}}})

	pods := func(phase, free string) {
		t.Helper()
		wait.Within(t, "OctoPrint to be "+phase, kube.Limit, wait.Every(kube.Interval, func() error {
			out, err := w.Kubectl("get", "pods", "--namespace=home", "--selector=app=octoprint", "--output=jsonpath={.items[*].status.phase}")
			if err == nil && out != phase {
				err = fmt.Errorf("the pods are %q", out)
			}
			return err
		}))
		w.WaitFor("Free to be "+free, "wait", "--for=condition=Free="+free, "serialdevice/workshop-printer", "--timeout=1s")
	}

	pods("Pending", "Unknown")
	for round := range 2 {
		if round == 1 {
			w.MustKubectl("patch", "deployment", "octoprint", "--namespace=home", "--type=json", "--patch="+octoprintByLimit)
			w.WaitFor("the pod with a limit", "wait", "--for=jsonpath={.status.phase}=Pending", "pods", "--namespace=home", "--selector=asks=limit", "--timeout=1s")
		}

		if err := os.Symlink(printer.Path, plug); err != nil {
			t.Fatal(err)
		}
		pods("Running", "False")

		if round == 0 {
			isSame := w.samePod("home", "octoprint")
			w.endOutageAfter(t, 10*time.Second, "workshop-printer", w.network.Cut(t, workshop.Host(), lab.Drop))
			isSame("a cut of 10 s")
			workshop.Stop()
			w.endOutageAfter(t, 0, "workshop-printer", workshop.Start)
			isSame("a restart of the printer's agent")
		}

		if err := os.Remove(plug); err != nil {
			t.Fatal(err)
		}
		pods("Pending", "True")
	}

	w.MustKubectl("delete", "--filename=../../deploy/kubernetes/examples/octoprint.yaml")
	workshop.Stop()
}

// endOutageAfter waits until the controller reports the device as not ready, and the outage has lasted for the given
// minimum. It then calls end, and waits until the device is ready again.
func (w *kubeFixture) endOutageAfter(t *testing.T, least time.Duration, device string, end func()) {
	t.Helper()
	began := time.Now()
	w.WaitFor(device+" to be away", "wait", "--for=condition=Ready=False", "serialdevice/"+device, "--timeout=1s")
	lab.Pass(t, max(0, least-time.Since(began)))
	end()
	w.waitReady(device)
}
