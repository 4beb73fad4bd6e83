package bench

import (
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/serialspan/serialspan/tests/internal/lab"
)

// BenchmarkImport is the part of `make bench` that runs "import --write" on files of growing size.
func BenchmarkImport(b *testing.B) {
	tb, s := interruptible(b), newSamples(b)
	program, dir := lab.Program(tb), tb.TempDir()
	config, file := filepath.Join(dir, "serialspan.yaml"), filepath.Join(dir, "ser2net.yaml")

	for round := range *roundsFlag {
		for _, n := range []int{1, 100, 1000} {
			var text strings.Builder
			for i := range n {
				fmt.Fprintf(&text, "connection: &con%d\n  accepter: tcp,%d\n  connector: serialdev,/dev/ttyNONE%[1]d,9600n81,local\n  options:\n    kickolduser: true\n", i, 10000+i)
			}
			for path, content := range map[string]string{file: text.String(), config: "node: {name: garage}\n"} {
				if err := os.WriteFile(path, []byte(content), 0o600); err != nil {
					tb.Fatal(err)
				}
			}

			cmd := exec.CommandContext(tb.Context(), program, "--config", config, "import", "--write", file)
			if out, err := cmd.CombinedOutput(); err != nil {
				tb.Fatalf("import %d connections: %v\n%s", n, err, out)
			}

			s.add(strconv.Itoa(n), "cpu_per_import", round, (cmd.ProcessState.UserTime() + cmd.ProcessState.SystemTime()).Seconds(), "s")
			s.add(strconv.Itoa(n), "rss_peak", round, float64(cmd.ProcessState.SysUsage().(*syscall.Rusage).Maxrss)*1024, "B")
		}
	}

	finish(b, s, func(w io.Writer) {
		fmt.Fprintln(w, "import --write, by the number of connections")
		listTable(w, s)
		ratio, _ := s.ratio("1000", "100", "cpu_per_import")
		fmt.Fprintf(w, "time of 1,000 over 100: %.1f ×\n", ratio)
	})
}
