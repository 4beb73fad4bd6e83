package controller

import (
	"fmt"
	"testing"
	"testing/synctest"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/bridge/session"
	"github.com/serialspan/serialspan/cmd/serialspan-kube/internal/serialdevice"
	"github.com/serialspan/serialspan/registry"
)

// The Service of a Modbus device has a port for Modbus TCP, which its NetworkPolicy allows. The port remains while
// the device is unavailable, and is removed when the device no longer supports Modbus.
func TestServiceOfBus(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		k := newCluster(t)
		other := stick("wyse2", "", client.DeviceAvailable)
		other.Name = "lock"
		publish := func(state registry.State, capabilities ...string) {
			d := stick("wyse1", "", state)
			d.Name, d.Capabilities = "heating", capabilities
			k.found <- answer{devices: []client.Device{d, other}}
		}
		want := func(name, message, ports string) {
			t.Helper()
			d, c, have := k.want(name, serialdevice.Served, "True Service: "+message), new(Controller), ""
			allowed := c.policyOf(d).Spec.Ingress[0].Ports
			for i, p := range c.serviceOf(d).Spec.Ports {
				have += fmt.Sprintf("%d to %d, allows %d; ", p.Port, p.TargetPort.IntVal, allowed[i].Port.IntVal)
			}
			if have != ports {
				t.Errorf("%s has the ports %q, want %q", name, have, ports)
			}
		}

		const raw, both = "6638 to 7001, allows 7001; ", "6638 to 7001, allows 7001; 502 to 7002, allows 7002; "
		publish(client.DeviceAvailable, session.CapabilityModbus)
		k.serve("heating")
		want("heating", "tcp://heating.serialspan:6638 for Modbus RTU, and port 502 for Modbus TCP", both)
		k.serve("lock")
		want("lock", "tcp://lock.serialspan:6638", "6638 to 7003, allows 7003; ")

		publish(client.DeviceAway)
		want("heating", "", both)
		k.found <- answer{devices: []client.Device{other}}
		want("heating", "", both)

		publish(client.DeviceAvailable)
		want("heating", "", raw)
	})
}

// The Served condition explains what busy: share requires, and names any invalid setting.
func TestServiceSettings(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		k := newCluster(t)
		k.publish("meter")
		k.serve("meter")
		for _, step := range [][2]string{
			{`{"busy": "share"}`, "True Service: tcp://meter.serialspan:6638; for clients on several nodes, the device's rule needs busy: share too"},
			{`{"assist": "zwave"}`, "False Settings: spec.assist of SerialDevice meter: supports only one program, but busy is set to share; remove assist or busy"},
			{`{"busy": null, "answer_within": "1h"}`, "False Settings: spec.answer_within of SerialDevice meter: 1h0m0s is not supported"},
			{`{"answer_within": "2s"}`, "True Service"},
		} {
			if _, err := k.objects.Resource(serialdevice.Resource).Patch(t.Context(), "meter", types.MergePatchType, []byte(`{"spec": `+step[0]+`}`), metav1.PatchOptions{}); err != nil {
				t.Fatal(err)
			}
			k.want("meter", serialdevice.Served, step[1])
		}
	})
}
