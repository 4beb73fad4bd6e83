package kubernetes

import (
	"errors"
	"testing"

	"github.com/serialspan/serialspan/tests/internal/kube"
	"github.com/serialspan/serialspan/tests/internal/lab"
	"github.com/serialspan/serialspan/tests/wait"
)

// wipedNode puts the identity of n1 into the chart's Secret, and then deletes that node's state. A pod must get the
// node's stick back without any command, although the stick has no serial number. The Secret has no key for n2,
// whose agent must keep working.
func (w *kubeFixture) wipedNode(t *testing.T) {
	const (
		stateDir = "/var/lib/serialspan"
		noAgent  = "extensions.talos.dev/serialspan" // the chart's agents avoid a node with this label
	)
	stored := lab.WriteTemp(t, w.n1.MustRun("cat", stateDir+"/identity"))
	w.MustKubectl("create", "secret", "generic", "node-identities", "--namespace=serialspan", "--from-file=n1="+stored)
	w.upgrade("--set=agent.identitySecretName=node-identities")
	w.waitReady("attic-meter")

	useMeter := func() {
		t.Helper()
		app := w.open("wiped", "default", "attic-meter", "kubernetes.io/hostname: n2")
		w.talk(app, w.sticks["attic-meter"])
		_ = app.Close()
		w.MustKubectl("delete", "deployment", "wiped", "--cascade=foreground")
	}
	useMeter() // n2 now remembers which member has the stick

	w.MustKubectl("label", "node", "n1", noAgent+"=none")
	w.waitAgentsOn("n2")
	w.n1.MustRun("find", stateDir, "-type", "f", "-delete") // the controller may have mounted a directory
	w.MustKubectl("label", "node", "n1", noAgent+"-")

	w.waitAgentsOn("n1 n2")
	w.MustKubectl("rollout", "status", "--namespace=serialspan", "daemonset/agent", "--timeout="+kube.Limit.String())
	w.waitReady("attic-meter")
	useMeter()
}

// waitAgentsOn waits until the chart's agents are on exactly these nodes, which are sorted and separated by spaces.
func (w *kubeFixture) waitAgentsOn(nodes string) {
	w.t.Helper()
	wait.Within(w.t, "the chart's agents to be on "+nodes, kube.Limit, wait.Every(kube.Interval, func() error {
		out, err := w.Kubectl("get", "pods", "--namespace=serialspan", "--selector=serialspan.io/part=agent",
			"--sort-by=.spec.nodeName", "--output=jsonpath={.items[*].spec.nodeName}")
		if err == nil && out != nodes {
			err = errors.New("agents are on " + out)
		}
		return err
	}))
}
