package agent_test

import (
	"errors"
	"fmt"
	"net"
	"strings"
	"testing"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/cli/view"
	"github.com/serialspan/serialspan/tests/wait"
)

func TestTCPPortInUseGetsAdvice(t *testing.T) {
	other, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer other.Close()
	address := other.Addr().String()
	f := newLoopbackFixture(t, base+fmt.Sprintf("http: {listen: '%s'}\n", address))
	f.start()
	for _, spec := range []client.AttachmentSpec{{TCP: address}, {RFC2217: address}, {Modbus: address}} {
		spec.Device = "stick"
		if _, err := f.ctl.Attach(t.Context(), spec); err == nil || !strings.Contains(err.Error(), "; stop the program") {
			t.Fatalf("attach as %s: got %v, want advice to stop the other program", spec.Kind(), err)
		}
	}
	wait.Until(t, "advice for http.listen", f.showsProblem(address, "; set http.listen to a free port"))
}

func TestAccessRefusalAdvisesOnce(t *testing.T) {
	edge := newLoopbackFixture(t, base+fmt.Sprintf(stickRule, ttyStick(t), ", allow: none"))
	edge.start()
	_, err := consumerOf(t, edge).ctl.OpenPort(t.Context(), "stick", client.PortOptions{})
	if err == nil {
		t.Fatal("the port was opened")
	}
	if err = view.Reason("stick", err); !errors.Is(err, client.Refused) || strings.Count(err.Error(), "; ") != 1 {
		t.Errorf("want a refusal with one piece of advice, got: %v", err)
	}
}
