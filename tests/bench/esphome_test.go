package bench

import (
	"fmt"
	"io"
	"path/filepath"
	"testing"
	"text/tabwriter"

	"github.com/serialspan/serialspan/tests/internal/esphometest"
	"github.com/serialspan/serialspan/tests/internal/lab"
)

// BenchmarkESPHome compares a PTY on a second host with aioesphomeapi, on two ports of the same firmware.
func BenchmarkESPHome(b *testing.B) {
	interpreter := esphometest.Python(b)
	tb, s := interruptible(b), newSamples(b)
	network, secret, link := lab.NewNetwork(tb, "esp", "shed", "server"), lab.NewSecret(tb), filepath.Join(tb.TempDir(), "echo")
	esp := esphometest.Start(tb, network.Host("esp"), map[esphometest.Port]string{
		esphometest.Console: lab.NewEchoTTY(tb).Path, esphometest.Zigbee: lab.NewEchoTTY(tb).Path,
	})

	shed := lab.StartAgent(tb, network.Host("shed"), "shed", secret, nil)
	server := lab.StartAgent(tb, network.Host("server"), "server", secret, lab.Settings{
		"cluster": lab.Settings{"join": []string{shed.Host().Addr.String()}}, "attachments": []lab.Settings{{"device": "echo", "pty": link}},
	})
	shed.MustRun("publish", esp.Address(esphometest.Console), "--name", "echo", "--key-file", esp.KeyFile)
	server.WaitDevice("echo")

	chains := []string{"aioesphomeapi", chainTunnel}
	args := [][]string{{esp.Host.Addr.String(), string(esphometest.Zigbee), esphometest.Key}, {link}}
	script := []string{"-P", filepath.Join(lab.Root(tb), "tests/clients/esphome_bench.py")}
	for round := range *roundsFlag {
		progress("round %d of %d", round+1, *roundsFlag)
		for i, chain := range chains {
			out, err := server.Host().Command(tb.Context(), interpreter, append(script, args[i]...)...).CombinedOutput()
			var poll, stream float64
			if _, scanErr := fmt.Sscan(string(out), &poll, &stream); err != nil || scanErr != nil {
				tb.Fatalf("measure %s: %v: %s", chain, err, out)
			}
			s.add(chain, "rt16_p50", round, poll, "s")
			s.add(chain, "echo", round, stream, "B/s")
		}
	}

	finish(b, s, func(w io.Writer) {
		table := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
		fmt.Fprintln(table, "chain\tround trip of a poll\techoed stream at 11,520 B/s")
		for _, chain := range chains {
			poll, _ := s.median(chain, "rt16_p50")
			stream, _ := s.median(chain, "echo")
			fmt.Fprintf(table, "%s\t%.2f ms\t%.0f B/s\n", chain, poll*1000, stream)
		}
		_ = table.Flush()
	})
}
