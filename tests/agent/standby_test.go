package agent

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/registry"
	"github.com/serialspan/serialspan/tests/internal/daemons"
	"github.com/serialspan/serialspan/tests/internal/lab"
	"github.com/serialspan/serialspan/tests/internal/nodejs"
	"github.com/serialspan/serialspan/tests/internal/releases"
	"github.com/serialspan/serialspan/tests/internal/zwavetest"
	"github.com/serialspan/serialspan/tests/seeds"
	"github.com/serialspan/serialspan/tests/wait"
)

// standbyScenario describes a failure of the host that is connected to the gateway.
type standbyScenario struct {
	isCut  bool // cut the host's network instead of killing its agent
	kicks  bool // ser2net has kickolduser
	assist bool
}

func (s standbyScenario) String() string {
	return map[bool]string{true: "cut", false: "killed"}[s.isCut] + map[bool]string{true: ",kickolduser"}[s.kicks] + map[bool]string{true: ",assist"}[s.assist]
}

// TestStandby runs Z-Wave JS against a stick behind a real ser2net, for which three agents have a standby rule.
// When the connected agent fails, another must take over, and keep the gateway when the first returns. A soak run
// covers every scenario, to produce the figures in docs/gateways.md.
//
//	zwave_driver.cjs ─ PTY ─ agent c ═══ agent a, b or c ─ TCP ─ ser2net ─ PTY ─ zwave_stick.cjs
func TestStandby(t *testing.T) {
	t.Parallel()
	lab.NeedRoot(t)
	lab.NeedTools(t, "node", "npm", "nft", "ser2net")
	scenarios := []standbyScenario{{kicks: true, assist: true}}
	if seeds.IsFresh(t) {
		scenarios = nil
		for n := range 8 {
			scenarios = append(scenarios, standbyScenario{isCut: n&4 != 0, kicks: n&2 == 0, assist: n&1 == 0})
		}
	}
	for _, scenario := range scenarios {
		t.Run(scenario.String(), scenario.play)
	}
}

func (s standbyScenario) play(t *testing.T) {
	modules, network, secret := nodejs.Modules(t), lab.NewNetwork(t, "gateway", "a", "b", "c", "old"), lab.NewSecret(t)
	box := network.Host("gateway")
	stick := zwavetest.StartStick(t, box, modules, 5555)
	gateway := func() func() {
		return daemons.StartGateway(t, box, "tcp,23", stick.Path, 0, fmt.Sprint("kickolduser: ", s.kicks))
	}
	killGateway, others := gateway(), acceptedAt(t, box)
	connections := func() int { return acceptedAt(t, box) - others }

	join := lab.Settings{"join": []string{network.Host("a").Addr.String()}}
	rule := lab.Settings{"connect": fmt.Sprintf("tcp://%s:23", box.Addr), "name": "zwave", "kind": "zwave", "standby": true}
	devices := lab.Settings{"publish": "listed", "rules": []lab.Settings{rule}}
	a := lab.StartAgent(t, network.Host("a"), "a", secret, lab.Settings{"devices": devices})
	awaitHosts(t, a, "a", 0)
	b := lab.StartAgent(t, network.Host("b"), "b", secret, lab.Settings{"devices": devices, "cluster": join})
	c := lab.StartAgent(t, network.Host("c"), "c", secret, lab.Settings{"devices": devices, "cluster": join})
	old := lab.StartAgentBy(t, releases.NewestProgram(t), network.Host("old"), "old", secret, lab.Settings{"cluster": join})
	awaitHosts(t, b, "a", 2)
	awaitHosts(t, c, "a", 2)
	awaitOneDevice(t, old)
	if out := c.MustRun("status"); !strings.Contains(out, "dialled by a; standing by: ") {
		t.Errorf("status does not show host a as connected, with others on standby:\n%s", out)
	}

	link := filepath.Join(c.Dir, "zwave")
	attach := []string{"attach", "zwave", "--pty", link}
	if s.assist {
		attach = append(attach, "--assist", "zwave")
	}
	c.MustRun(attach...)
	driver := zwavetest.StartDriver(t, c.Host(), modules, link, -1)
	switchOnce(t, driver)
	if n := connections(); n != 1 {
		t.Errorf("the gateway accepted %d connections before the fault, want 1", n)
	}

	mend, note := a.Start, ""
	if s.isCut {
		mend = network.Cut(t, a.Host(), lab.Drop)
	} else {
		a.Kill()
	}
	began := time.Now()
	if s.isCut && !s.kicks {
		wait.For(t, "status to name the old connection", func() error {
			if out, _ := c.Run("status"); !strings.Contains(strings.Join(strings.Fields(out), " "), "still holding the connection from host a") {
				return errors.New(out)
			}
			return nil
		})
		note = fmt.Sprintf("status names the cause after %.1f s and %d connections; then ser2net is restarted. ", time.Since(began).Seconds(), connections())
		killGateway()
		gateway()
		began = time.Now()
	}

	failed := switchOnce(t, driver)
	again, before := time.Since(began), connections()
	second := awaitHosts(t, c, "", 1)

	mend()
	awaitHosts(t, c, second, 2)
	awaitOneDevice(t, old)
	if failures := switchOnce(t, driver); failures > 0 {
		t.Errorf("%d commands failed after host a returned, want none:\n%s", failures, driver.Output)
	}
	if after := connections(); after != before {
		t.Errorf("the gateway has accepted %d connections after host a returned, want still %d", after, before)
	}
	if before != 2 && note == "" {
		t.Errorf("the gateway had accepted %d connections after the takeover, want 2", before)
	}
	t.Logf("%v: %scommands work after %.1f s, %d failed; %d connections in all", s, note, again.Seconds(), failed, connections())

	all, err := c.Client().Attachments(t.Context())
	if err != nil || len(all) != 1 || all[0].Gaps == 0 {
		t.Errorf("the attachments are %+v, %v; want one with a gap", all, err)
	}
	var out string
	wait.For(t, "the event of the takeover", func() error {
		if out = c.MustRun("events", "zwave"); !strings.Contains(out, "took over the gateway for zwave from a") {
			return errors.New(out)
		}
		return nil
	})
	if strings.Contains(out, "hung up") || strings.Contains(out, "session: "+second+" did not respond") {
		t.Errorf("want no hangup and no outage blamed on %s in the events:\n%s", second, out)
	}
	driver.Stop(t)
}

// switchOnce retries a switch command until it succeeds, and returns the number of failed attempts.
func switchOnce(t *testing.T, driver *zwavetest.Driver) (failed int) {
	t.Helper()
	count := func(word string) int { return strings.Count("\n"+driver.Output.String(), "\n"+word) }
	written, failedBefore := count("write "), count("failed ")
	for asked := 0; count("write ") == written; asked++ {
		if asked == 20 {
			t.Fatalf("20 commands in a row failed: %s", driver.Output)
		}
		driver.Ask(t, []string{"on", "off"}[written%2])
		wait.Within(t, "the end of a command", 3*time.Minute, func() error {
			if failed = count("failed ") - failedBefore; count("write ") == written && failed == asked {
				return fmt.Errorf("%w; driver output: %s", driver.Alive(), driver.Output)
			}
			return nil
		})
	}
	return failed
}

// awaitHosts waits until the agent sees node connected to the gateway, with the given number of hosts on standby.
// An empty node matches any host except "a". It returns the connected host.
func awaitHosts(t *testing.T, agent *lab.Agent, node string, standingBy int) (dialler string) {
	t.Helper()
	wait.For(t, fmt.Sprintf("%q to dial, and %d to stand by", node, standingBy), func() error {
		all, err := agent.Client().Devices(t.Context())
		if err != nil || len(all) != 1 {
			return fmt.Errorf("devices = %+v, %v; want one", all, err)
		}
		if len(all[0].Standby) == 0 || all[0].Standby[0].Role != registry.RoleConnected {
			return fmt.Errorf("standby hosts = %+v, want the first to be connected", all[0].Standby)
		}
		waiting := slices.DeleteFunc(all[0].Standby, func(h registry.StandbyHost) bool { return h.Role != registry.RoleWaiting })
		dialler = all[0].Node
		if len(waiting) != standingBy {
			return fmt.Errorf("hosts on standby = %+v, want %d", waiting, standingBy)
		}
		if dialler != node && (node != "" || dialler == "a") {
			return fmt.Errorf("the wrong host, %s, is connected", dialler)
		}
		return nil
	})
	return dialler
}

// awaitOneDevice waits until the agent lists exactly one device, which is not away.
func awaitOneDevice(t *testing.T, agent *lab.Agent) {
	t.Helper()
	wait.For(t, "one device", func() error {
		if all, err := agent.Client().Devices(t.Context()); err != nil || len(all) != 1 || all[0].State == client.DeviceAway {
			return fmt.Errorf("the devices are %+v, %v", all, err)
		}
		return nil
	})
}

// acceptedAt returns how many TCP connections the kernel of a host has accepted.
func acceptedAt(t *testing.T, host *lab.Host) int {
	t.Helper()
	var text []byte
	if err := host.Do(func() (err error) { text, err = os.ReadFile("/proc/thread-self/net/snmp"); return err }); err != nil {
		t.Fatal(err)
	}
	var rows [][]string // a header row and a value row
	for line := range strings.Lines(string(text)) {
		if strings.HasPrefix(line, "Tcp:") {
			rows = append(rows, strings.Fields(line))
		}
	}
	n, err := strconv.Atoi(rows[1][slices.Index(rows[0], "PassiveOpens")])
	if err != nil {
		t.Fatal(err)
	}
	return n
}
