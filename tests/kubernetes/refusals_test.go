package kubernetes

import (
	"fmt"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/serialspan/serialspan/tests/internal/kube"
	"github.com/serialspan/serialspan/tests/internal/lab"
)

// invalidInstall checks that a typo in agent.config fails the first install, and that Helm can remove the failed
// release.
func (w *kubeFixture) invalidInstall(t *testing.T) {
	w.wantConfigError(t, "publsh", "install", "--create-namespace", "--set=agent.config.devices.publsh=all")
	if out, err := w.Helm("uninstall", "serialspan", "--namespace=serialspan", "--timeout="+kube.Limit.String()); err != nil {
		t.Fatalf("uninstall the failed release: %v\n%s", err, out)
	}
}

// missingImage checks that an install fails if its image cannot be pulled, and that "helm uninstall --no-hooks"
// removes it. It leaves a second failed release behind, which the next install must repair.
func (w *kubeFixture) missingImage(t *testing.T) {
	fail := func() {
		t.Helper()
		out, err := w.Helm("install", "serialspan", kubeChart, "--plain-http", "--namespace=serialspan", "--timeout=2s",
			someConfig, "--set=image.repository="+kubeRegistry+"/missing")
		if err == nil || !strings.Contains(err.Error(), "pre-install") {
			t.Fatalf("helm install with a missing image: %s, %v; want a failed hook", out, err)
		}
	}
	fail()
	if out, err := w.Helm("uninstall", "serialspan", "--namespace=serialspan", "--no-hooks"); err != nil {
		t.Fatalf("uninstall the failed release without hooks: %v\n%s", err, out)
	}
	fail()
}

// cancelUninstall makes the release usable again after a refused uninstall, as the manual describes.
func (w *kubeFixture) cancelUninstall(t *testing.T) {
	status := func() string {
		t.Helper()
		out, err := w.Helm("status", "serialspan", "--namespace=serialspan")
		if err != nil {
			t.Fatalf("get the release's status: %v\n%s", err, out)
		}
		return out
	}
	_, revision, _ := strings.Cut(status(), "REVISION: ")
	revision, _, _ = strings.Cut(revision, "\n")
	if out, err := w.Helm("rollback", "serialspan", revision, "--namespace=serialspan"); err != nil {
		t.Fatalf("roll back to revision %s: %v\n%s", revision, err, out)
	}
	if out := status(); !strings.Contains(out, "STATUS: deployed") {
		t.Errorf("after the rollback the release is not deployed:\n%s", out)
	}
}

// invalidUpgrade checks that upgrades with an invalid agent.config leave the agents' ConfigMap unchanged, and that
// the next valid upgrade updates it.
func (w *kubeFixture) invalidUpgrade(t *testing.T) {
	config := func() string {
		return w.MustKubectl("get", "configmap", "serialspan", "--namespace=serialspan", "--output=jsonpath={.data}")
	}
	before := config()
	w.wantConfigError(t, "publsh", "upgrade", "--reuse-values", "--set=agent.config.devices.publsh=all")
	w.wantConfigError(t, "devices.default_allow[0]", "upgrade", "--reuse-values", "--set=agent.config.devices.default_allow={n2}")
	if after := config(); after != before {
		t.Errorf("failed upgrades changed the ConfigMap from %s to %s", before, after)
	}
	w.upgrade("--set=agent.config.log.level=info")
	if after := config(); !strings.Contains(after, "level: info") {
		t.Errorf("after a valid upgrade the ConfigMap is %s, want the log level in it", after)
	}
	if jobs := w.MustKubectl("get", "jobs", "--namespace=serialspan", "--output=name"); jobs != "" {
		t.Errorf("Jobs after a valid upgrade: got %q, want none", jobs)
	}
}

// wantConfigError runs a Helm command that must fail. The log of the config-check Job, where the manual tells
// users to look, must contain want.
func (w *kubeFixture) wantConfigError(t *testing.T, want, verb string, flags ...string) {
	t.Helper()
	out, err := w.Helm(append([]string{verb, "serialspan", kubeChart, "--plain-http", "--namespace=serialspan"}, flags...)...)
	if err == nil {
		t.Fatalf("helm %s %v succeeded: %s", verb, flags, out)
	}
	t.Logf("helm %v", err)
	if log, err := w.Kubectl("logs", "--namespace=serialspan", "job/config-check"); err != nil || !strings.Contains(log, want) {
		t.Errorf("the Job's log is %q, %v; want %q in it", log, err, want)
	}
}

// localProgram locks a port on the stick's host, as a local program would. The SerialDevice and the pod's events
// must report that, and the pod must get the device once the port is closed.
func (w *kubeFixture) localProgram(t *testing.T) {
	waitFree := func(reason string) {
		t.Helper()
		w.WaitFor("Free to have the reason "+reason, "wait", `--for=jsonpath={.status.conditions[?(@.type=="Free")].reason}=`+reason,
			"serialdevice/garage-ups", "--timeout=1s")
	}

	stick := lab.NewTTY(t)
	program := lab.OpenTTY(t, stick.Path)
	if err := unix.Flock(int(program.Fd()), unix.LOCK_EX|unix.LOCK_NB); err != nil {
		t.Fatal(err)
	}
	w.garage.MustRun("publish", stick.Path, "--name", "garage-ups")
	w.waitReady("garage-ups")
	waitFree("LocalProgram")

	w.Apply(fmt.Sprintf(kubeApp, "ups", "default", "garage-ups", ""))
	w.waitPending(t, "ups", "default", "serial device garage-ups: a program on host garage holds the port")
	waitFree("LocalProgram") // the pod's claim must not change the reason

	_ = program.Close()
	waitFree("InUse")
	app := w.connect("ups", "default")
	w.talk(app, stick)
	_ = app.Close()
	w.MustKubectl("delete", "deployment", "ups", "--cascade=foreground")
	w.garage.MustRun("unpublish", "garage-ups")
}

// rename checks that a renamed device stays restricted to the same namespaces.
func (w *kubeFixture) rename(t *testing.T) {
	w.garage.MustRun("publish", lab.NewTTY(t).Path, "--name", "garage-lock")
	w.waitReady("garage-lock")
	// The condition Served shows that the controller has seen the patch.
	w.MustKubectl("patch", "serialdevice", "garage-lock", "--type=merge", `--patch={"spec": {"service": true, "namespaces": ["home"]}}`)
	w.WaitFor("the Service", "wait", "--for=condition=Served", "serialdevice/garage-lock", "--timeout=1s")

	w.garage.MustRun("publish", "garage-lock", "--name", "front-door")
	w.waitReady("front-door")
	// Generation 1 proves that the object was created with the restriction already in place.
	if have := w.MustKubectl("get", "serialdevice", "front-door", "--output=jsonpath={.metadata.generation} {.spec.namespaces[*]}"); have != "1 home" {
		t.Errorf("generation and namespaces of the renamed device are %q, want 1 and home", have)
	}
	w.Apply(fmt.Sprintf(kubeApp, "door", "default", "front-door", ""))
	w.waitPending(t, "door", "default", "serial device front-door is not available to pods in namespace default")
	w.MustKubectl("delete", "deployment", "door")
	w.MustKubectl("delete", "serialdevice", "garage-lock")
	w.garage.MustRun("unpublish", "front-door")
}
