package plugin

import (
	"encoding/json"
	"reflect"
	"strings"
	"testing"

	resource "k8s.io/api/resource/v1"
	"k8s.io/apimachinery/pkg/runtime"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/bridge/line"
	"github.com/serialspan/serialspan/cmd/serialspan-kube/internal/serialdevice"
)

func claimFor(pods int, devices ...resource.DeviceRequestAllocationResult) *resource.ResourceClaim {
	c := &resource.ResourceClaim{}
	c.Namespace, c.UID = "home", "c1"
	for range pods {
		c.Status.ReservedFor = append(c.Status.ReservedFor, resource.ResourceClaimConsumerReference{Resource: "pods", Name: "zwave-js-ui", UID: "p1"})
	}
	c.Status.Allocation = &resource.AllocationResult{Devices: resource.DeviceAllocationResult{Results: devices}}
	return c
}

func say(c *resource.ResourceClaim, text string, requests ...string) {
	of := &c.Status.Allocation.Devices
	of.Config = append(of.Config, resource.DeviceAllocationConfiguration{Requests: requests, DeviceConfiguration: resource.DeviceConfiguration{
		Opaque: &resource.OpaqueDeviceConfiguration{Driver: serialdevice.Domain, Parameters: runtime.RawExtension{Raw: []byte(text)}},
	}})
}

func noDefaults(string) (client.AttachmentSpec, error) { return client.AttachmentSpec{}, nil }

// TestDevicesOf: the claim's parameters win over those of the class, and are for the
// requests that they name.
func TestDevicesOf(t *testing.T) {
	c := claimFor(1,
		resource.DeviceRequestAllocationResult{Request: "zwave", Driver: serialdevice.Domain, Pool: "serialspan", Device: "garage-zwave"},
		resource.DeviceRequestAllocationResult{Request: "gpu", Driver: "gpu.example.com", Device: "0"},
		resource.DeviceRequestAllocationResult{Request: "meter/first", Driver: serialdevice.Domain, Pool: "serialspan", Device: "shed-meter"},
	)
	say(c, `{"mode": "0600", "line": "9600n81"}`)
	say(c, `{"line": "2400e71", "owner": "1000"}`, "meter")
	got, err := devicesOf(c, "/pods", noDefaults)
	if err != nil {
		t.Fatal(err)
	}
	settings := func(text string) line.Settings {
		s, err := line.Parse(text)
		if err != nil {
			t.Fatal(err)
		}
		return s
	}
	want := []claimed{
		{"zwave", "serialspan", terminal{Pod: "home/zwave-js-ui", AttachmentSpec: client.AttachmentSpec{Device: "garage-zwave", Line: settings("9600n81"), PTY: client.File{Link: "/pods/p1/garage-zwave", Mode: 0o600}}}},
		{"meter/first", "serialspan", terminal{Pod: "home/zwave-js-ui", AttachmentSpec: client.AttachmentSpec{Device: "shed-meter", Line: settings("2400e71"), PTY: client.File{Link: "/pods/p1/shed-meter", Mode: 0o600, Owner: "1000"}}}},
	}
	if !reflect.DeepEqual(got, want) {
		t.Errorf("got\n%+v, want\n%+v", got, want)
	}
}

func TestDevicesRefused(t *testing.T) {
	stick := resource.DeviceRequestAllocationResult{Driver: serialdevice.Domain, Pool: "serialspan", Device: "garage-zwave"}
	for _, test := range []struct {
		name, parameters, want string
		pods                   int
		device                 string
	}{
		{"two pods", "{}", "one pod at a time", 2, "garage-zwave"},
		{"no pod", "{}", "one pod at a time", 0, "garage-zwave"},
		{"a key that is not known", `{"baud": 9600}`, `unknown field "baud"`, 1, "garage-zwave"},
		{"a user by name", `{"owner": "root"}`, "is not a number", 1, "garage-zwave"},
		{"a mode", `{"mode": "4755"}`, "octal permissions", 1, "garage-zwave"},
		{"line settings", `{"line": "fast"}`, "line settings", 1, "garage-zwave"},
		{"an assist", `{"assist": "yes"}`, "use zwave or zigbee", 1, "garage-zwave"},
		{"an assist at another speed", `{"assist": "zwave", "line": "9600n81"}`, "remove line or assist", 1, "garage-zwave"},
		{"a time without a unit", `{"answer_within": "900"}`, "is not a positive duration", 1, "garage-zwave"},
		{"a time that is too long", `{"answer_within": "1h"}`, "answer_within", 1, "garage-zwave"},
		{"a device in another folder", "{}", "is not a valid device name", 1, "../../etc"},
	} {
		stick.Device = test.device
		c := claimFor(test.pods, stick)
		say(c, test.parameters)
		if _, err := devicesOf(c, "/pods", noDefaults); err == nil || !strings.Contains(err.Error(), test.want) {
			t.Errorf("%s: %v, want %q", test.name, err, test.want)
		}
	}
}

// FuzzParameters: whatever a claim says, either it is refused or the terminal can be kept
// in a file and read back.
func FuzzParameters(f *testing.F) {
	f.Add(`{"mode": "0600", "owner": "1000", "group": "20", "line": "9600n81"}`)
	f.Add(`{"assist": "zigbee", "answer_within": "1.5s"}`)
	f.Fuzz(func(t *testing.T, text string) {
		c := claimFor(1, resource.DeviceRequestAllocationResult{Driver: serialdevice.Domain, Device: "garage-zwave"})
		say(c, text)
		devices, err := devicesOf(c, "/pods", noDefaults)
		if err != nil {
			return
		}
		kept, err := json.Marshal(devices[0].terminal)
		if err != nil {
			t.Fatal(err)
		}
		var back terminal
		if err := json.Unmarshal(kept, &back); err != nil || back != devices[0].terminal {
			t.Errorf("%s: %+v, %v; want %+v", kept, back, err, devices[0].terminal)
		}
	})
}
