package kubernetes

import (
	"strings"
	"testing"
	"time"

	"github.com/serialspan/serialspan/tests/internal/artifacts"
	"github.com/serialspan/serialspan/tests/internal/kube"
	"github.com/serialspan/serialspan/tests/internal/lab"
	"github.com/serialspan/serialspan/tests/internal/releases"
)

// TestHelmUpgrade upgrades from the 0.12.0 chart in three ways, with downgrades in between, while a pod uses a
// device outside the cluster. Each "helm upgrade --wait" must succeed and keep the objects, and the pod must keep its PTY and lose no
// data. Both charts run the image built from this tree.
//
// The test is not parallel, because its nodes would share their cgroups with those of TestKubernetes.
func TestHelmUpgrade(t *testing.T) {
	lab.NeedRoot(t)
	oldChart := releasedChart(t, releases.V0120)
	w := newKubeFixture(t)
	defer w.logStateOnFailure() // deferred, because it needs the API server, which a cleanup stops

	installOld := func() {
		w.upgradeAndWait(oldChart, "--install", "--create-namespace", "--reset-values",
			"--set-string=image.repository="+kubeRegistry+"/serialspan,image.tag="+artifacts.NewestVersion(t))
	}
	objects := func() string {
		return w.MustKubectl("get", "serialdevices", "--output=jsonpath={.items[*].metadata.uid}")
	}
	upgrade := func(flags ...string) func() {
		return func() {
			checkSamePod := w.samePod("default", "zwave")
			before := objects()
			w.upgradeAndWait(kubeChart, flags...)
			if now := objects(); now != before {
				t.Errorf("the SerialDevices after the upgrade are %q, want %q", now, before)
			}
			w.wantLabelledAgents("/serialspan:true /serialspan:true")
			checkSamePod("the upgrade")
		}
	}
	withoutHTTP := lab.WriteTemp(t, "agent: {config: {http: {listen: off}}}")

	installOld()
	w.joinGarage()
	w.wantNoDataLoss(t, "zwave", "garage-zwave", []kubeChange{
		{"upgrade with the default values", upgrade("--reset-values")},
		{"first downgrade", installOld},
		{"upgrade with --reuse-values", upgrade("--reuse-values")},
		{"second downgrade", installOld},
		{"upgrade with http.listen: off", upgrade("--reset-then-reuse-values", "--values="+withoutHTTP)},
	})

	w.brokenRollout(t)
}

// upgradeAndWait runs "helm upgrade --wait", and returns when all pods are replaced.
func (w *kubeFixture) upgradeAndWait(chart string, flags ...string) {
	w.t.Helper()
	began := time.Now()
	args := append([]string{"upgrade", "serialspan", chart, "--plain-http", "--namespace=serialspan", "--wait"}, flags...)
	if out, err := w.Helm(args...); err != nil {
		w.t.Fatalf("helm %v\n%s", err, out)
	}
	w.t.Logf("helm upgrade --wait %v took %.0f s", flags, time.Since(began).Seconds())

	// Helm 3 does not wait for the pods that maxUnavailable allows.
	for _, part := range []string{"deployment/controller", "daemonset/plugin", "daemonset/agent"} {
		w.MustKubectl("rollout", "status", "--namespace=serialspan", part, "--timeout="+kube.Limit.String())
	}
}

// wantLabelledAgents checks the agent pods that have the recommended labels. want lists each pod's probe program
// and readiness, as PROGRAM:READY.
func (w *kubeFixture) wantLabelledAgents(want string) {
	w.t.Helper()
	got := w.MustKubectl("get", "pods", "--namespace=serialspan", "--selector=app.kubernetes.io/name=serialspan,app.kubernetes.io/component=agent",
		"--output=jsonpath={range .items[*]}{.spec.containers[0].readinessProbe.exec.command[0]}:{.status.containerStatuses[0].ready} {end}")
	if strings.TrimSpace(got) != want {
		w.t.Errorf("probes and readiness of the agents with the recommended labels: got %q, want %q", got, want)
	}
}

// brokenRollout rolls out an agent that keeps running, but does not respond on the node's control socket. The
// rollout must stop at the first node.
func (w *kubeFixture) brokenRollout(t *testing.T) {
	w.MustKubectl("set", "env", "--namespace=serialspan", "daemonset/agent", "SERIALSPAN_CONTROL_SOCKET=/run/serialspan/wrong.sock")
	w.WaitFor("the first broken agent", "wait", "--namespace=serialspan", "daemonset/agent",
		"--for=jsonpath={.status.updatedNumberScheduled}=1", "--timeout=5s")
	lab.Pass(t, 40*time.Second) // without a probe, the next node follows 5 s after the agent has started

	got := w.MustKubectl("get", "--namespace=serialspan", "daemonset/agent",
		"--output=jsonpath={.status.updatedNumberScheduled} updated, {.status.numberReady} ready")
	if want := "1 updated, 1 ready"; got != want {
		t.Errorf("agents in a broken rollout: got %q, want %q", got, want)
	}

	// A crash would have stopped the rollout even without the probe.
	got = w.MustKubectl("get", "pods", "--namespace=serialspan", "--selector=serialspan.io/part=agent",
		"--output=jsonpath={.items[*].status.phase} {.items[*].status.containerStatuses[0].restartCount}")
	if want := "Running Running 0 0"; got != want {
		t.Errorf("phases and restarts of the agents in a broken rollout: got %q, want %q", got, want)
	}
}
