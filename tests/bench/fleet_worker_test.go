package bench

import (
	"fmt"
	"os/exec"
	"regexp"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/tests/internal/lab"
)

// workerReading matches a reading in the output of the example worker. Its groups are the site and the quoted line.
var workerReading = regexp.MustCompile(`(?m)^meter-(\w+): (.*)\n`)

// workerFleet is a fleet with a meter at each site. The example worker runs on the hub, and is never restarted.
type workerFleet struct {
	*realFleet
	hub    *lab.Agent
	worker *lab.Process
}

func newWorkerFleet(tb testing.TB, r fleetRun) *workerFleet {
	program := lab.Program(tb)
	worker := lab.Built(tb, "worker", func(path string) *exec.Cmd {
		return lab.Go(tb, "build", "-o", path, "./cmd/internal/worker")
	})

	f := &workerFleet{realFleet: newRealFleet(tb, r)}
	secret := lab.NewSecretBy(tb, program)
	f.hub = lab.StartAgentBy(tb, program, f.server, "server", secret, quietly(lab.Settings{"mesh": lab.Settings{"hub": true}}))
	f.serverPID = func() int { return f.hub.PID }

	for _, host := range f.sites {
		rule := lab.Settings{"match": lab.Settings{"path": newLineSender(tb, host.Name)}, "name": "meter-" + host.Name, "kind": "meter"}
		settings := lab.Settings{"cluster": joining(f.server), "devices": lab.Settings{"publish": "listed", "rules": []lab.Settings{rule}}}
		agent := lab.StartAgentBy(tb, program, host, host.Name, secret, quietly(settings))
		tb.Cleanup(agent.Kill) // a clean stop would take a second per agent
		pause(tb, 200*time.Millisecond)
	}

	f.worker = lab.Run(tb, f.server, "env", client.SocketVariable+"="+f.hub.Socket(), worker)
	return f
}

// newLineSender returns the path of a device that sends the given line once a second.
func newLineSender(tb testing.TB, line string) string {
	meter := lab.NewTTY(tb)
	stop := make(chan struct{})

	var sending sync.WaitGroup
	sending.Go(func() {
		for {
			select {
			case <-stop:
				return
			case <-time.After(time.Second):
				_, _ = fmt.Fprint(meter, line+"\r\n") // fails only during the cleanup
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
	f.reportServer(name, 0)
}

// awaitReadings waits for a new reading from every meter, and returns the number of meters that were read within limit.
func (f *workerFleet) awaitReadings(limit time.Duration) int {
	before := len(f.worker.Output())
	wasRead := map[string]bool{}

	f.watch(limit, func() bool {
		for _, match := range workerReading.FindAllStringSubmatch(f.worker.Output()[before:], -1) {
			name, line := match[1], match[2]
			if line != strconv.Quote(name) {
				f.tb.Fatalf("the worker read %s from the meter of %s, want %q", line, name, name)
			}
			wasRead[name] = true
		}
		return len(wasRead) == len(f.sites)
	})
	return len(wasRead)
}
