package hostnet_test

import (
	"testing"

	"go.uber.org/goleak"

	"github.com/serialspan/serialspan/cmd/serialspan/internal/hostnet"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

func TestIsMDNSName(t *testing.T) {
	for host, want := range map[string]bool{"shed.local": true, "Shed.LOCAL.": true, "local": false, "shed.lan": false, "mesh.home.svc.cluster.local": false} {
		if have := hostnet.IsMDNSName(host); have != want {
			t.Errorf("IsMDNSName(%q) = %v, want %v", host, have, want)
		}
	}
}
