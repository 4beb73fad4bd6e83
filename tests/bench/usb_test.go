package bench

import (
	"flag"
	"fmt"
	"net"
	"os"
	"strings"
	"testing"

	"github.com/serialspan/serialspan/tests/internal/lab"
	"github.com/serialspan/serialspan/tests/internal/vm"
	"github.com/serialspan/serialspan/tests/wait"
)

var ttysFlag = flag.String("ttys", "", "ttys that echo, separated by commas; BenchmarkUSB sets it in its guest")

// BenchmarkUSB compares the round trips of --usb and of a PTY. Both are attachments of one agent in a
// virtual machine, since the kernel of this machine may lack vhci-hcd.
func BenchmarkUSB(b *testing.B) {
	run := interruptible(b)
	secret := lab.NewSecret(run)
	var rules []lab.Settings
	for _, name := range []string{"pty", "usb"} {
		rules = append(rules, lab.Settings{"match": lab.Settings{"path": newDevice(run).Path}, "name": name})
	}
	owner := lab.StartAgent(run, nil, "owner", secret, lab.Settings{"mesh": lab.Settings{"listen": "127.0.0.1:0"}, "devices": lab.Settings{"rules": rules}})
	status, err := owner.Client().Status(run.Context())
	if err != nil {
		b.Fatal(err)
	}
	_, port, _ := net.SplitHostPort(status.Listen)

	self, err := os.Executable()
	if err != nil {
		b.Fatal(err)
	}
	guest := vm.Start(run, vm.Config{
		NICs: []vm.NIC{vm.UserNet()}, USBIP: true, Files: map[string]string{"/bin/serialspan": lab.Program(run), "/bin/bench": self, "/etc/secret": secret},
	})

	config := fmt.Sprintf(`{node: {state_dir: /run/state}, cluster: {secret_file: /etc/secret, join: "10.0.2.2:%s"},
attachments: [{device: pty, pty: /run/pty}, {device: usb, usb: /run/usb}]}`, port)
	if err := guest.WriteFile("/etc/agent.yaml", []byte(config), 0o600); err != nil {
		b.Fatal(err)
	}
	guest.Spawn("serialspan", "agent", "--config", "/etc/agent.yaml")

	out := guest.MustRun("bench", "-test.run=^$", "-test.bench=^BenchmarkGuest$", "-test.benchtime=1x", "-ttys=/run/pty,/run/usb",
		fmt.Sprint("-rounds=", *roundsFlag), fmt.Sprint("-pings=", *pingsFlag))
	s := newSamples(run)
	for row := range strings.Lines(out) {
		var one sample
		if _, err := fmt.Sscanf(row, "/run/%s %s %d %g", &one.Chain, &one.Measure, &one.Round, &one.Value); err == nil {
			s.add("guest_"+one.Chain, one.Measure, one.Round, one.Value, "s")
		}
	}

	listTable(os.Stdout, s)
	ratio, ok := s.ratio("guest_usb", "guest_pty", "rt16_p50")
	if !ok {
		b.Fatalf("the guest has measured nothing:\n%s", out)
	}
	fmt.Printf("round trip of --usb, p50: %.2f times that of the PTY\n", ratio)
}

// BenchmarkGuest is the part of BenchmarkUSB that runs in the virtual machine.
func BenchmarkGuest(b *testing.B) {
	paths := strings.FieldsFunc(*ttysFlag, func(r rune) bool { return r == ',' })
	var apps []*os.File
	for _, path := range paths {
		wait.For(b, path, func() error { _, err := os.Stat(path); return err })
		apps = append(apps, lab.OpenTTY(b, path))
	}

	const turn = 50
	for round := -1; round < *roundsFlag; round++ { // round -1 warms up the emulator's translation cache
		times := make([][]float64, len(apps))
		for range max(1, *pingsFlag/turn) {
			for i, app := range apps {
				more, err := ping(b.Context(), app, 16, turn)
				if err != nil {
					b.Fatal(err)
				}
				times[i] = append(times[i], more...)
			}
		}

		for i := 0; i < len(paths) && round >= 0; i++ {
			for _, q := range quantiles {
				fmt.Printf("\n%s rt16_p%d %d %g\n", paths[i], q, round, quantile(times[i], float64(q)/100))
			}
		}
	}
}
