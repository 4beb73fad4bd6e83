package webui

import (
	"bufio"
	"fmt"
	"strings"
	"testing"

	"github.com/serialspan/serialspan/tests/internal/lab"
	"github.com/serialspan/serialspan/tests/internal/nodejs"
	"github.com/serialspan/serialspan/tests/wait"
)

// tab runs steps of clients/ingress.cjs in a browser that stays open. It returns the texts that they print.
type tab func(steps ...string) []string

// startHome starts an ordinary agent, whose web UI the browser opens.
func (s ingressFixture) startHome(devices lab.Settings) *lab.Agent {
	s.t.Helper()
	return lab.StartAgent(s.t, s.network.Host("home"), "home", s.secret, lab.Settings{
		"http": lab.Settings{"listen": s.address("home") + ":9646", "proxies": []string{s.address("supervisor")}}, "devices": devices,
	})
}

// startMember starts an agent that joins home.
func (s ingressFixture) startMember(name string, devices lab.Settings) *lab.Agent {
	s.t.Helper()
	return lab.StartAgent(s.t, s.network.Host(name), name, s.secret, lab.Settings{"devices": devices, "cluster": lab.Settings{"join": []string{s.address("home")}}})
}

// newCode returns the code of a new sign-in link.
func newCode(t *testing.T, agent *lab.Agent) string {
	t.Helper()
	return signInLink.FindStringSubmatch(runUI(t, agent))[1]
}

// openTab opens the web UI of home, and signs in.
func (s ingressFixture) openTab(home *lab.Agent) tab {
	t := s.t
	t.Helper()
	code := newCode(t, home)
	browser := nodejs.Command(t.Context(), t, s.network.Host("supervisor"), s.modules, "ingress.cjs", s.address("supervisor"), s.address("home"), t.ArtifactDir())
	browser.Stderr = t.Output()
	requests, err := browser.StdinPipe()
	failOnError(t, err)
	responses, err := browser.StdoutPipe()
	failOnError(t, err)

	browser.Cancel = requests.Close // the script then closes Chromium
	browser.WaitDelay = wait.Limit
	failOnError(t, browser.Start())
	t.Cleanup(func() { _ = browser.Wait() }) // the script's failures are reported below

	lines := bufio.NewReader(responses)
	run := func(steps ...string) []string {
		t.Helper()
		var printed strings.Builder
		for _, step := range steps {
			fmt.Fprintln(requests, step)
			for line := ""; line != "\n"; {
				printed.WriteString(line)
				if line, err = lines.ReadString('\n'); err != nil {
					t.Fatalf("the browser has failed at %q", step)
				}
			}
		}
		return copied(t, printed.String())
	}
	run("hash code="+code, "see Sign out")
	return run
}

// rules returns the section devices for these rules.
func rules(all ...lab.Settings) lab.Settings { return lab.Settings{"rules": all} }

// rule publishes a tty under a name. more holds further keys and their values.
func rule(name string, tty *lab.TTY, more ...string) lab.Settings {
	r := lab.Settings{"name": name, "match": lab.Settings{"path": tty.Path}}
	for i := 0; i < len(more); i += 2 {
		r[more[i]] = more[i+1]
	}
	return r
}
