package bench

import (
	"fmt"
	"os/exec"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/tests/internal/lab"
)

// workerReading matches a reading in the output of the example worker. Its groups are the site, and the site and
// the number that the meter has sent.
var workerReading = regexp.MustCompile(`(?m)^meter-(\w+): "(.*) (.*)"\n`)

// workerFleet is a fleet of leaves with a meter at each site. The example worker runs on the hub, and is never restarted.
type workerFleet struct {
	*realFleet
	hub    *lab.Agent
	worker *lab.Process

	checked  int            // the length of the worker's output that checkReadings has seen
	lastRead map[string]int // the number of each site's latest reading
	lost     int            // the readings that were skipped since the last report
}

func newWorkerFleet(tb testing.TB, r fleetRun) *workerFleet {
	program := lab.Program(tb)
	worker := lab.Built(tb, "worker", func(path string) *exec.Cmd {
		return lab.Go(tb, "build", "-o", path, "./cmd/internal/worker")
	})

	f := &workerFleet{realFleet: newRealFleet(tb, r), lastRead: map[string]int{}}
	secret := lab.NewSecretBy(tb, program)
	f.hub = lab.StartAgentBy(tb, program, f.server, "server", secret, quietly(lab.Settings{"mesh": lab.Settings{"hub": true}}))
	f.serverPID = func() int { return f.hub.PID }

	for _, host := range f.sites {
		rule := lab.Settings{"match": lab.Settings{"path": newLineSender(tb, host.Name)}, "name": "meter-" + host.Name, "kind": "meter"}
		settings := lab.Settings{
			"mesh": lab.Settings{"leaf": true}, "cluster": joining(f.server),
			"devices": lab.Settings{"publish": "listed", "rules": []lab.Settings{rule}},
		}
		agent := lab.StartAgentBy(tb, program, host, host.Name, secret, quietly(settings))
		tb.Cleanup(agent.Kill) // a clean stop would take a second per agent
		pause(tb, 200*time.Millisecond)
	}

	f.worker = lab.Run(tb, f.server, "env", client.SocketVariable+"="+f.hub.Socket(), worker)
	return f
}

// newLineSender returns the path of a device that sends the given line and a serial number once a second.
func newLineSender(tb testing.TB, line string) string {
	meter := lab.NewTTY(tb)
	stop := make(chan struct{})

	var sending sync.WaitGroup
	sending.Go(func() {
		for number := 1; ; number++ {
			select {
			case <-stop:
				return
			case <-time.After(time.Second):
				_, _ = fmt.Fprintf(meter, "%s %d\r\n", line, number) // fails only during the cleanup
			}
		}
	})

	tb.Cleanup(func() {
		close(stop)
		_ = meter.SetDeadline(time.Now())
		sending.Wait()
	})
	return meter.Path
}

func (f *workerFleet) measure() {
	f.measureReadings("start")

	f.hub.Stop()
	f.hub.Start()
	f.measureReadings("quick_restart")

	f.hub.Stop()
	pause(f.tb, fleetDownTime)
	f.hub.Start()
	f.measureReadings("restart")

	f.hub.Kill()
	pause(f.tb, fleetDownTime)
	f.hub.Start()
	f.measureReadings("crash")
}

// measureReadings reports the time until the worker has read every meter, and how many it still reads ten seconds later.
func (f *workerFleet) measureReadings(name string) {
	began := time.Now()
	f.awaitReadings(fleetPatience)
	f.report(name+"_back", time.Since(began).Seconds(), "s")

	f.rest(10 * time.Second)
	f.report(name+"_responding", float64(f.awaitReadings(10*time.Second)), "devices")
	f.report(name+"_lost", float64(f.lost), "readings")
	f.lost = 0
	f.reportServer(name, 0)
}

// awaitReadings waits for a new reading from every meter, and returns the number of meters that were read within limit.
func (f *workerFleet) awaitReadings(limit time.Duration) int {
	f.checkReadings()
	wasRead := map[string]bool{}

	f.watch(limit, func() bool {
		for _, site := range f.checkReadings() {
			wasRead[site] = true
		}
		return len(wasRead) == len(f.sites)
	})
	return len(wasRead)
}

// checkReadings checks the order of the readings since its last call, and returns their sites.
func (f *workerFleet) checkReadings() (sites []string) {
	output := f.worker.Output()[f.checked:]
	output = output[:strings.LastIndexByte(output, '\n')+1]
	f.checked += len(output)

	for _, match := range workerReading.FindAllStringSubmatch(output, -1) {
		site := match[1]
		number, err := strconv.Atoi(match[3])
		if err != nil || match[2] != site || number <= f.lastRead[site] {
			f.tb.Fatalf("the worker printed %q after reading %d of that site", match[0], f.lastRead[site])
		}
		if last := f.lastRead[site]; last > 0 {
			f.lost += number - last - 1
		}
		f.lastRead[site] = number
		sites = append(sites, site)
	}
	return sites
}
