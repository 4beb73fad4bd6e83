package tests

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/serialspan/serialspan/tests/internal/lab"
)

// TestBusNumbersSwapAtBoot: two identical sticks keep their names, and import writes the port that the agent uses.
func TestBusNumbersSwapAtBoot(t *testing.T) {
	t.Parallel()
	host := lab.NewNetwork(t, "shed").Host("shed")
	boiler, pump := lab.NewTTY(t), lab.NewTTY(t)
	boot := func(boilerPort, pumpPort string) {
		sysfs := host.NewSysfs(t)
		sysfs.PlugInto(boiler, "onboard", boilerPort)
		sysfs.PlugInto(pump, "card", pumpPort)
	}
	boot("1-1", "2-1")
	shed := lab.StartAgent(t, host, "shed", lab.NewSecret(t), nil)
	shed.WaitControl()
	shed.MustRun("publish", boiler.Path, "--name", "boiler")
	shed.MustRun("publish", pump.Path, "--name", "pump")
	shed.Stop()

	boot("2-1", "1-1")
	ser2net := filepath.Join(t.TempDir(), "ser2net.conf")
	if err := os.WriteFile(ser2net, []byte("2000:raw:0:"+boiler.Path+":9600\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	if out, err := shed.RunWithSysfs("import", ser2net); err != nil || !strings.Contains(out, `port: "1-1"`) {
		t.Errorf("import must match the boiler at 1-1: %v\n%s", err, out)
	}
	shed.Start()
	shed.WaitDevice("boiler")
	ports, err := shed.Client().Ports(t.Context())
	paths := map[string]string{}
	for _, one := range ports {
		paths[one.Device] = one.Path
	}
	if err != nil || paths["boiler"] != boiler.Path || paths["pump"] != pump.Path {
		t.Errorf("devices %v, %v; want boiler at %s and pump at %s", paths, err, boiler.Path, pump.Path)
	}
}
