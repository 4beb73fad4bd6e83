package controller

import (
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/cmd/serialspan-kube/internal/serialdevice"
)

// TestRenameKeepsNamespaces: a renamed device inherits its namespaces, unless its SerialDevice already exists.
func TestRenameKeepsNamespaces(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		k := newCluster(t)
		k.publish("lock")
		k.serve("lock")
		k.add("existing", `"spec": {}`)
		for name, want := range map[string][]string{"door": {"home"}, "existing": nil} {
			k.publish(name)
			if d := k.want(name, serialdevice.Ready, "True"); !slices.Equal(d.Spec.Namespaces, want) || d.Spec.Service {
				t.Errorf("%s has %+v, want the namespaces %v and no Service", name, d.Spec, want)
			}
		}
	})
}

func TestInheritedNamespaces(t *testing.T) {
	type objects = []serialdevice.SerialDevice
	type sticks = []client.Device
	at := func(node, serial string) client.Device { return stick(node, serial, client.DeviceAvailable) }
	unique, other, plain := at("garage", "A1B2C3D4"), at("attic", "B2C3D4E5"), at("garage", "")
	old := func(e client.Device, created int64, namespaces ...string) serialdevice.SerialDevice {
		d := object(serialdevice.HardwareOf(e))
		d.Name = "old" + strings.Join(namespaces, "-")
		d.UID, d.CreationTimestamp = types.UID(d.Name), metav1.Unix(created, 0)
		d.Spec.Namespaces, d.Status = namespaces, statusOf(d, sticks{e})
		return d
	}
	unbound := old(unique, 1, "a")
	unbound.Spec.Hardware, unbound.Status = "", serialdevice.Status{}

	for name, test := range map[string]struct {
		known objects
		named sticks
		want  string
	}{
		"newest list only":             {objects{old(unique, 1, "a"), old(unique, 3, "b", "c"), old(unique, 2, "d")}, sticks{unique}, "b c"},
		"newest is unrestricted":       {objects{old(unique, 1, "a"), old(unique, 2)}, sticks{unique}, "a"},
		"same second":                  {objects{old(unique, 1, "a"), old(unique, 1, "b")}, sticks{unique}, "a"},
		"moved to another node":        {objects{old(unique, 1, "a")}, sticks{at("attic", "A1B2C3D4")}, "a"},
		"unplugged":                    {objects{old(unique, 1, "a")}, sticks{dead(unique)}, "a"},
		"two sticks have the new name": {objects{old(unique, 1, "a")}, sticks{other, unique}, "a"},
		"different stick":              {objects{old(other, 1, "a")}, sticks{unique}, ""},
		"no serial number":             {objects{old(plain, 1, "a")}, sticks{plain}, "a"},
		"same model on another node":   {objects{old(plain, 1, "a")}, sticks{at("attic", "")}, ""},
		"object without a stick":       {objects{unbound}, sticks{unique}, ""},
	} {
		created := new(Controller).pair(test.known, test.named)[0]
		if have := strings.Join(created.Spec.Namespaces, " "); created.Name != "garage-zwave" || have != test.want {
			t.Errorf("%s: %s gets %q, want %q", name, created.Name, have, test.want)
		}
	}
}
