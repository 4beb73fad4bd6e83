package plugin

import (
	"strings"
	"testing"

	"github.com/serialspan/serialspan/cmd/serialspan-kube/internal/serialdevice"
)

// The plugin refuses a new pod of an unlisted namespace, even if the admission policy has missed it. A running pod keeps its device.
func TestNamespaceIsCheckedAgain(t *testing.T) {
	n := newNode(t, nil)
	p := Plugin{CDI: n.dir, Dynamic: n.objects}
	n.add("open", serialdevice.Spec{}, serialdevice.Status{})
	n.add("listed", serialdevice.Spec{Namespaces: []string{"guest", "home"}}, serialdevice.Status{})
	n.add("unlisted", serialdevice.Spec{Namespaces: []string{"guest"}}, serialdevice.Status{})
	n.add("running", serialdevice.Spec{Namespaces: []string{"guest"}}, serialdevice.Status{})
	var running claimed
	running.terminal.Device = "running"
	if err := p.writeCDI("c1", []claimed{running}); err != nil {
		t.Fatal(err)
	}

	for device, wantRefusal := range map[string]bool{"open": false, "listed": false, "running": false, "unlisted": true} {
		_, err := p.defaultsOf(t.Context(), claimOf(device))(device)
		if (err != nil) != wantRefusal || (wantRefusal && !strings.Contains(err.Error(), "namespace home")) {
			t.Errorf("device %s: got the error %v, want a refusal to be %v", device, err, wantRefusal)
		}
	}
}
