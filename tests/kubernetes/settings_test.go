package kubernetes

import (
	"fmt"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/serialspan/serialspan/tests/internal/kube"
	"github.com/serialspan/serialspan/tests/internal/lab"
	"github.com/serialspan/serialspan/tests/internal/modbustest"
	"github.com/serialspan/serialspan/tests/wait"
)

// settings checks that the API server rejects invalid SerialDevice settings, and that the Service of a Modbus
// device speaks Modbus TCP.
func (w *kubeFixture) settings(t *testing.T) {
	w.garage.MustRun("publish", "modbus://"+modbustest.StartServer(t, w.garage.Host(), 1502), "--name", "inverter")
	w.waitReady("inverter")
	patch := func(spec string) (string, error) {
		return w.Kubectl("patch", "serialdevice", "inverter", "--type=merge", `--patch={"spec": `+spec+`}`)
	}

	for spec, want := range map[string]string{
		`{"assist": "yes"}`:                    "zigbee",
		`{"answer_within": "2m"}`:              "use 10ms to 1m",
		`{"assist": "zwave", "busy": "share"}`: "remove one of them",
	} {
		if out, err := patch(spec); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("patch with spec %s: got %q, %v; want an error with %q", spec, out, err, want)
		}
	}

	if out, err := patch(`{"service": true, "namespaces": ["home"], "busy": "share", "answer_within": "2.5s"}`); err != nil {
		t.Fatalf("enable the Service with valid settings: %v\n%s", err, out)
	}
	w.Apply(strings.NewReplacer("caller", "master", "attic-meter.serialspan:6638", "inverter.serialspan:502").Replace(fmt.Sprintf(kubeCaller, "home")))
	w.WaitFor("the master", "rollout", "status", "--namespace=home", "deployment/master", "--timeout=5s")
	wait.Within(t, "a Modbus TCP response", kube.Limit, wait.Every(kube.Interval, func() error { // a new Service is not reachable immediately
		conn := w.connect("master", "home")
		defer func() { _ = conn.Close() }()
		master := lab.ModbusMaster{Conn: conn.(*net.TCPConn), TCP: true, Timeout: 4 * time.Second}
		return master.Read(10, 2)
	}))
	t.Log(w.MustKubectl("get", "serialdevice", "inverter", `--output=jsonpath={.status.conditions[?(@.type=="Served")].message}`))

	w.MustKubectl("delete", "deployment", "master", "--namespace=home")
	if out, err := patch(`{"service": false}`); err != nil {
		t.Fatalf("disable the Service: %v\n%s", err, out)
	}
	w.garage.MustRun("unpublish", "inverter")
}
