package bench

import (
	"cmp"
	"flag"
	"fmt"
	"io"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/tests/internal/lab"
	"github.com/serialspan/serialspan/tests/wait"
)

var membersFlag = flag.String("members", "", "numbers of hosts for Site and Fleet, separated by commas")

// siteTail is how long the measurement continues after every host lists all members, so that it includes work that
// the agents have deferred.
const siteTail = 5 * time.Second

// site is a LAN whose hosts each run an agent with one device.
type site []*lab.Agent

// newSite returns a site whose agents are stopped and have no stored state.
func newSite(tb testing.TB, program string, size int) (agents site) {
	tb.Helper()
	var names []string
	for i := range size {
		names = append(names, fmt.Sprint("h", i))
	}
	lan, secret := lab.NewLink(tb, names...), lab.NewSecretBy(tb, program)

	for i, name := range names {
		settings := lab.Settings{"mesh": lab.Settings{"lan": true}, "devices": lab.Device("device-"+name, newDevice(tb).Path)}
		if i > 0 {
			settings["cluster"] = joining(lan.Host(names[0]))
		}
		a := lab.StartAgentBy(tb, program, lan.Host(name), name, secret, quietly(settings))
		a.Kill()
		if err := os.RemoveAll(filepath.Join(a.Dir, "state")); err != nil {
			tb.Fatal(err)
		}
		agents = append(agents, a)
	}

	pause(tb, 3*time.Second) // wait for IPv6 duplicate address detection
	agents.pinNeighbours(tb)
	return agents
}

// pinNeighbours gives every host permanent neighbour entries for all hosts. All namespaces share the
// kernel's default limit of 1,024 dynamic entries, which about 30 hosts would exhaust.
func (agents site) pinNeighbours(tb testing.TB) {
	tb.Helper()
	var commands strings.Builder
	for _, a := range agents {
		err := a.Host().Do(func() error {
			link, err := net.InterfaceByName("eth0")
			if err != nil {
				return err
			}
			addrs, err := link.Addrs()
			for _, addr := range addrs {
				fmt.Fprintf(&commands, "neighbour replace %s lladdr %s dev eth0 nud permanent\n", netip.MustParsePrefix(addr.String()).Addr(), link.HardwareAddr)
			}
			return err
		})
		if err != nil {
			tb.Fatal(err)
		}
	}

	for _, a := range agents {
		ip := a.Host().Command(tb.Context(), "ip", "-batch", "-")
		ip.Stdin = strings.NewReader(commands.String())
		if out, err := ip.CombinedOutput(); err != nil {
			tb.Fatalf("add neighbours on %s: %v: %s", a.Name, err, out)
		}
	}
}

// sent returns the bytes that all hosts have sent, with their Ethernet headers.
func (agents site) sent(tb testing.TB) (sum float64) {
	tb.Helper()
	const sentColumn = 8 // see proc_pid_net(5)
	for _, a := range agents {
		err := a.Host().Do(func() error {
			text, err := os.ReadFile("/proc/thread-self/net/dev")
			if err != nil {
				return err
			}
			_, counters, _ := strings.Cut(string(text), "eth0:")
			bytes, err := strconv.ParseFloat(strings.Fields(counters)[sentColumn], 64)
			sum += bytes
			return err
		})
		if err != nil {
			tb.Fatal(err)
		}
	}
	return sum
}

// measureStart starts all agents at once, and records the time, CPU time and traffic that they need to discover
// each other.
func (agents site) measureStart(tb testing.TB, name string, round int, s *samples) {
	tb.Helper()
	before, began := agents.sent(tb), time.Now()
	agents.atOnce((*lab.Agent).Start)

	var pids []int
	for _, a := range agents {
		pids = append(pids, a.PID)
		wait.For(tb, a.Name+" to list all members", wait.Every(50*time.Millisecond, func() error {
			nodes, err := a.Client().Nodes(tb.Context())
			alive := slices.DeleteFunc(nodes, func(n client.Node) bool { return n.State != client.NodeAlive })
			if err == nil && len(alive) < len(agents) {
				err = fmt.Errorf("%d of %d are alive", len(alive), len(agents))
			}
			return err
		}))
	}
	s.add(name, "all_listed", round, time.Since(began).Seconds(), "s")

	hosts := float64(len(agents))
	sample := func(suffix string) {
		s.add(name, "cpu_per_host"+suffix, round, cpuTime(tb, pids).Seconds()/hosts, "s")
		s.add(name, "sent_per_member"+suffix, round, (agents.sent(tb)-before)/hosts/(hosts-1)/1000, "kB")
	}
	sample("")
	pause(tb, siteTail)
	sample("_later")
}

// atOnce calls f for all agents in parallel.
func (agents site) atOnce(f func(*lab.Agent)) {
	var running sync.WaitGroup
	for _, a := range agents {
		running.Go(func() { f(a) })
	}
	running.Wait()
}

// BenchmarkSite is the part of `make bench` in which all hosts of a LAN start at once.
func BenchmarkSite(b *testing.B) {
	lab.NeedRoot(b)
	tb, s := interruptible(b), newSamples(b)
	programs := []namedProgram{{"", lab.Program(tb)}}
	if *baseFlag != "" {
		programs = []namedProgram{{atBase, lab.ProgramOf(tb, *baseFlag)}, {atHead, lab.Program(tb)}}
	}

	for text := range strings.SplitSeq(cmp.Or(*membersFlag, "10,20,30"), ",") {
		size, err := strconv.Atoi(text)
		if err != nil || size < 2 || size > 250 {
			b.Fatalf("MEMBERS contains %q; use numbers from 2 to 250", text)
		}

		for round := range *roundsFlag {
			for _, p := range programs {
				progress("site of %d hosts%s, round %d of %d", size, p.name, round+1, *roundsFlag)
				own := newScope(tb)
				agents := newSite(own, p.program, size)
				agents.measureStart(own, fmt.Sprintf("site%d_first%s", size, p.name), round, s)
				agents.atOnce((*lab.Agent).Stop) // all releases save their member list on a clean stop
				agents.measureStart(own, fmt.Sprintf("site%d_restart%s", size, p.name), round, s)
				agents.atOnce((*lab.Agent).Kill)
				own.close()
			}
		}
	}

	finish(b, s, func(w io.Writer) {
		fmt.Fprintf(w, "from the start until every host lists all members, and until %v later\n", siteTail)
		listTable(w, s)
	})
}
