package controller

import (
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/dynamic-resource-allocation/resourceslice"

	"github.com/serialspan/serialspan/cmd/serialspan-kube/internal/serialdevice"
)

// withClaims enables the ResourceClaim API on the fake server.
func withClaims(k *cluster) {
	k.api.Resources = []*metav1.APIResourceList{{GroupVersion: "resource.k8s.io/v1"}}
}

// keptSlices replaces the library's ResourceSlice controller, which busy-loops in virtual time.
type keptSlices struct {
	last   atomic.Pointer[resourceslice.DriverResources]
	isSlow atomic.Bool // delay each write, to simulate a slow API server
}

func (s *keptSlices) Update(r *resourceslice.DriverResources) {
	s.last.Store(r)
	if s.isSlow.Load() {
		time.Sleep(2 * unplugTime)
	}
}

func (s *keptSlices) Stop() {}

// add creates a SerialDevice, as an operator would. fields holds its remaining top-level fields as JSON.
func (k *cluster) add(name, fields string) {
	k.t.Helper()
	var object unstructured.Unstructured
	err := object.UnmarshalJSON(fmt.Appendf(nil, `{"apiVersion": "serialspan.io/v1alpha1", "kind": "SerialDevice", "metadata": {"name": %q, "uid": %[1]q}, %s}`, name, fields))
	if err == nil {
		err = k.objects.Tracker().Add(&object)
	}
	if err != nil {
		k.t.Fatal(err)
	}
	synctest.Wait()
}

// wantSlices checks what the scheduler sees, as "NAME TAINT TAINT, NAME".
func (k *cluster) wantSlices(when, want string) {
	k.t.Helper()
	synctest.Wait()
	var entries []string
	for _, slice := range k.slices.last.Load().Pools[serialdevice.Pool].Slices {
		for _, d := range slice.Devices {
			entry := d.Name
			for _, taint := range d.Taints {
				entry += " " + string(taint.Effect)
			}
			entries = append(entries, entry)
		}
	}
	slices.Sort(entries)
	if have := strings.Join(entries, ", "); have != want {
		k.t.Errorf("%s: the slices have %q, want %q", when, have, want)
	}
}

// A SerialDevice with an invalid name or unreadable content does not prevent pods from getting other devices.
func TestBadObjects(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		k := newCluster(t, withClaims)
		long := strings.Repeat("x", 64)
		k.add("garage.zwave", `"spec": {"service": true, "namespaces": ["home"]}`)
		k.add(long, `"spec": {}`)
		k.publish("lock")
		k.wantSlices("with bad names", "lock")
		k.want("garage.zwave", serialdevice.Ready, "False BadName: no pod can get")
		k.want(long, serialdevice.Ready, "False BadName")

		k.add("odd", `"status": {"conditions": [{"lastTransitionTime": "2026-01-01t00:00:00z"}]}`)
		k.publish("meter")
		k.wantSlices("with an object that cannot be read", "lock NoSchedule, meter")
		time.Sleep(faultTime + time.Second)
		d := k.want("meter", serialdevice.ControllerHealthy, "False WriteFailed")
		if !strings.Contains(fmt.Sprint(d.Status.Conditions), "read SerialDevice odd") {
			t.Errorf("no condition names the object: %v", d.Status.Conditions)
		}
	})
}

// The status reports a missing plugin, which happens if the chart was rendered for an older Kubernetes version.
func TestWithoutPlugin(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		k := newCluster(t, withClaims, func(k *cluster) { k.lacksPlugin = true })
		k.publish("lock")
		k.want("lock", serialdevice.Limits, "False NoPlugin: no pod can get the device")
	})
}
