package bench

import (
	"cmp"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/serialspan/serialspan/tests/internal/lab"
	"github.com/serialspan/serialspan/tests/internal/traffic"
	"github.com/serialspan/serialspan/tests/wait"
)

const (
	adminToken = "0123456789abcdef-admin"
	// The web UI's limits.
	maxTerminals, maxCols, maxRows = 4, 200, 60

	keysPerRound = 50
	keyPause     = 10 * time.Millisecond // three typists take turns, so each is about as fast as key repeat

	chainConsole       = "console"
	chainTerminal      = "terminal_80x24"
	chainLargeTerminal = "terminal_200x60"
)

// BenchmarkTerminal measures the echo in the web UI's terminal, and what flooded terminals cost another device.
func BenchmarkTerminal(b *testing.B) {
	lab.NeedRoot(b)
	tb, s := interruptible(b), newSamples(b)
	own := newScope(tb)

	all, scenes := []string{"echo"}, map[string]func(testing.TB, *samples){"echo": measureEcho}
	for _, f := range floods() {
		all, scenes[f.name] = append(all, f.name), f.measure
	}

	for name := range strings.SplitSeq(cmp.Or(*chainsFlag, strings.Join(all, ",")), ",") {
		if scenes[name] == nil {
			b.Fatalf("CHAINS contains %q; choose from %s", name, strings.Join(all, ","))
		}
		progress("terminal, %s", name)
		scenes[name](own, s)
		own.close()
	}
	addWorstFlood(s)

	finish(b, s, func(w io.Writer) {
		listTable(w, s)
		targetTable(w, s)
	})
}

// startWebCluster publishes the ttys on "edge" under their names, and returns "consumer", which serves the web UI.
func startWebCluster(tb testing.TB, ttys map[string]*lab.TTY) *lab.Agent {
	tb.Helper()
	n, secret, tokenFile := hosts(tb), lab.NewSecret(tb), filepath.Join(tb.TempDir(), "token")
	if err := os.WriteFile(tokenFile, []byte(adminToken), 0o600); err != nil {
		tb.Fatal(err)
	}
	var rules []lab.Settings
	for name, tty := range ttys {
		rules = append(rules, lab.Settings{"name": name, "match": lab.Settings{"path": tty.Path}, "line": "115200n81"})
	}

	lab.StartAgent(tb, n.Host("edge"), "edge", secret, quietly(lab.Settings{"devices": lab.Settings{"rules": rules}}))
	consumer := lab.StartAgent(tb, n.Host("consumer"), "consumer", secret, quietly(lab.Settings{
		"cluster": joining(n.Host("edge")),
		"http":    lab.Settings{"listen": webAddress, "admin_token_file": tokenFile},
	}))
	for name := range ttys {
		consumer.WaitDevice(name)
	}
	return consumer
}

// typist presses a key, and returns the time until its echo was shown.
type typist func(key byte) time.Duration

func measureEcho(tb testing.TB, s *samples) {
	tb.Helper()
	consumer := startWebCluster(tb, map[string]*lab.TTY{"console": newDevice(tb).TTY, "small": newDevice(tb).TTY, "large": newDevice(tb).TTY})
	chains := []string{chainConsole, chainTerminal, chainLargeTerminal}
	typists := []typist{
		consoleTypist(tb, consumer, "console"),
		terminalTypist(tb, openTab(tb, consumer, "small"), 80, 24),
		terminalTypist(tb, openTab(tb, consumer, "large"), maxCols, maxRows),
	}

	for round := range *roundsFlag {
		took := make([][]float64, len(typists))
		for n := range keysPerRound {
			for i, press := range typists {
				pause(tb, keyPause)
				took[i] = append(took[i], press(byte('a'+n%26)).Seconds())
			}
		}

		for i, chain := range chains {
			s.add(chain, "key_p50", round, median(took[i]), "s")
			s.add(chain, "key_max", round, quantile(took[i], 1), "s")
			if chain != chainConsole {
				s.add(chain, "key_added_p50", round, median(took[i])-median(took[0]), "s")
			}
		}
	}
}

// consoleTypist runs "serialspan console" on a PTY.
func consoleTypist(tb testing.TB, a *lab.Agent, device string) typist {
	tb.Helper()
	keyboard := lab.NewTTY(tb)
	slave, err := os.OpenFile(keyboard.Path, os.O_RDWR|syscall.O_NOCTTY, 0)
	if err != nil {
		tb.Fatal(err)
	}
	defer slave.Close()

	var notes lab.Buffer
	cmd := a.Host().Command(tb.Context(), a.Program, "console", "--socket", a.Socket(), device)
	cmd.Stdin, cmd.Stdout, cmd.Stderr = slave, slave, &notes
	if err := cmd.Start(); err != nil {
		tb.Fatal(err)
	}
	tb.Cleanup(func() {
		_ = cmd.Process.Kill()
		_ = cmd.Wait()
	})
	wait.Until(tb, "the console's greeting", func() bool { return notes.String() != "" })

	return func(key byte) time.Duration {
		began := time.Now()
		_ = keyboard.SetDeadline(began.Add(wait.Limit))
		if err := traffic.Pass(keyboard, keyboard, string(key)); err != nil {
			tb.Fatalf("type into the console: %v\n%s", err, notes.String())
		}
		return time.Since(began)
	}
}

// terminalTypist enables sending, and fills the screen, because a full one takes longer to compare.
func terminalTypist(tb testing.TB, t *tab, cols, rows int) typist {
	tb.Helper()
	send := func(keys []byte) (took time.Duration) {
		began, isDone := time.Now(), false
		t.exchange(tb, tabRequest{"op": "keys", "data": keys}, func(m tabMessage) bool {
			if took == 0 && m.shows(keys[len(keys)-1]) {
				took = time.Since(began)
			}
			isDone = isDone || m.field("type") == "done"
			return isDone && took > 0
		})
		return took
	}

	t.openTerminal(tb, cols, rows)
	t.ask(tb, tabRequest{"op": "open"}, "done")
	for row := range rows {
		send(fmt.Appendf(nil, "\r\n%0*d", cols-1, row))
	}
	return func(key byte) time.Duration { return send([]byte{key}) }
}
