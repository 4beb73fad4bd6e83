package bench

import (
	"fmt"
	"io"
	"testing"
	"time"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/tests/internal/lab"
	"github.com/serialspan/serialspan/tests/wait"
)

// BenchmarkConfiguration measures an agent's startup CPU time and memory with up to 10,000 rules or attachments.
func BenchmarkConfiguration(b *testing.B) {
	lab.NeedRoot(b)
	tb, s := interruptible(b), newSamples(b)
	host, secret := lab.NewNetwork(tb, "edge").Host("edge"), lab.NewSecret(tb)

	for round := range *roundsFlag {
		progress("configuration, round %d of %d", round+1, *roundsFlag)
		for _, n := range []int{0, 100, 1000, 10000} {
			var rules, attachments []lab.Settings
			for i := range n {
				name := fmt.Sprint("d", i)
				rules = append(rules, lab.Settings{"match": lab.Settings{"serial": name}, "name": name, "line": "9600e71"})
				attachments = append(attachments, lab.Settings{"device": name, "tcp": fmt.Sprint("127.0.0.1:", 10000+i)})
			}

			for what, more := range map[string]lab.Settings{"rules": {"devices": lab.Settings{"rules": rules}}, "attachments": {"attachments": attachments}} {
				agent := lab.StartAgent(tb, host, "edge", secret, quietly(more))
				agent.WaitControl()
				if what == "attachments" && n > 0 {
					wait.For(tb, "the last attachment", wait.Every(time.Second, func() error {
						all, err := agent.Client().Attachments(tb.Context())
						if err == nil && (len(all) != n || all[n-1].State == client.AttachmentFailed) {
							err = fmt.Errorf("%d attachments, the last is %+v", len(all), all[max(0, len(all)-1):])
						}
						return err
					}))
				}
				if _, err := agent.Client().Status(tb.Context()); err != nil {
					tb.Fatal(err)
				}

				name, pids := fmt.Sprintf("%s-%d", what, n), []int{agent.PID}
				memory, _ := rssAnon(tb, pids)
				s.add(name, "cpu_to_status", round, cpuTime(tb, pids).Seconds(), "s")
				s.add(name, "anon_after", round, memory, "B")
				agent.Stop()
			}
		}
	}

	finish(b, s, func(w io.Writer) {
		fmt.Fprintln(w, "an agent from its start to its first status, medians of the rounds")
		listTable(w, s)
	})
}
