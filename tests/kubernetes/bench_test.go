package kubernetes

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/serialspan/serialspan/tests/internal/kube"
	"github.com/serialspan/serialspan/tests/wait"
)

// BenchmarkKubernetes prints the memory and CPU usage of the chart's containers with 200 devices. Run it with
// "make bench PARTS=Kubernetes".
func BenchmarkKubernetes(b *testing.B) {
	w := newKubeFixture(b)
	defer w.logStateOnFailure()
	w.install()
	w.waitReady("attic-meter")
	sticks := w.publishMany(b)
	fmt.Printf("idle:\n%s", w.measureUsage(b))
	w.useMany(b, sticks, func() { fmt.Printf("4 sessions, 16 bytes each way every 20 ms:\n%s", w.measureUsage(b)) })
}

// measureUsage measures the memory and CPU usage of the chart's containers for at least 10 s, and returns them as a table.
func (w *kubeFixture) measureUsage(t testing.TB) string {
	t.Helper()
	look := func(after time.Time) (all map[string]kube.Usage) {
		wait.Within(t, "new usage samples from the kubelets", kube.Limit, wait.Every(kube.Interval, func() error {
			all = w.Usage("serialspan")
			for name, usage := range all {
				if !usage.At.After(after) {
					return errors.New(name + " has no new sample")
				}
			}
			return nil
		}))
		return all
	}

	before := look(time.Now())
	after := look(time.Now().Add(10 * time.Second))

	var table strings.Builder
	for _, name := range slices.Sorted(maps.Keys(after)) {
		is, was := after[name], before[name]
		fmt.Fprintf(&table, "%-16s %5.1f MiB  %4.1f %% of a processor\n", name, float64(is.Memory)/(1<<20), 100*(is.CPU-was.CPU).Seconds()/is.At.Sub(was.At).Seconds())
	}
	return table.String()
}
