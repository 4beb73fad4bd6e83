package bench

import (
	"bytes"
	"errors"
	"flag"
	"fmt"
	"io"
	"net/netip"
	"os"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/serialspan/serialspan/tests/internal/lab"
)

var minutesFlag = flag.Int("minutes", 3, "minutes for which an idle fleet of real processes is watched")

const (
	mostRealSites = 256                    // one byte of each address numbers the sites
	fleetPatience = 2 * time.Minute        // upper limit for any wait
	fleetDownTime = 20 * time.Second       // how long the server stays down during a restart
	fleetSlowRate = 500_000                // bit/s
	fleetQueue    = 200 * time.Millisecond // maximum queueing delay on the slow link
)

// realFleet is a server and sites in network namespaces.
type realFleet struct {
	fleetRun
	tb       testing.TB
	network  *lab.Network
	server   *lab.Host
	sites    []*lab.Host
	programs []*fleetProgram
	peakAnon float64 // the server's peak RssAnon since the last reportServer

	// These hooks depend on the software under test, and are set by the function that starts it.
	serverPID               func() int
	stopServer, startServer func()
	killServer              func() // nil if a crash is not measured
	measureOffline          func() // nil if the software does not track offline hosts
}

// newRealFleet creates the hosts of a fleet without starting any processes on them.
func newRealFleet(tb testing.TB, r fleetRun) *realFleet {
	f := &realFleet{fleetRun: r, tb: tb, network: lab.NewNetwork(tb)}
	// Agents treat private addresses differently, so these come from RFC 5737 and RFC 2544.
	f.server = f.network.AddHostAt(tb, "server", netip.MustParseAddr("203.0.113.2"))
	for i := range r.size {
		outside := netip.AddrFrom4([4]byte{198, 18, byte(i), 2})
		f.sites = append(f.sites, f.network.AddSiteAt(tb, fmt.Sprint("site", i), lab.Symmetric, outside))
	}
	tb.Cleanup(f.closePorts)
	return f
}

func (f *realFleet) measure() {
	f.mustRespond()
	f.reportServer("start", 0)
	for minute := range *minutesFlag {
		f.measureIdle(fmt.Sprint("idle_minute_", minute+1))
	}
	f.measureRestart("restart", f.stopServer)
	if f.killServer != nil {
		f.measureRestart("crash", f.killServer)
	}
	if f.measureOffline != nil {
		f.measureOffline()
	}
	f.network.Throttle(f.tb, f.server, 0, fleetQueue).SetRate(fleetSlowRate)
	f.measureRestart("slow_restart", f.stopServer)
}

func (f *realFleet) measureIdle(name string) {
	before, cpu, began := f.traffic(), f.serverCPU(), time.Now()
	f.rest(time.Minute)
	f.report(name, (f.traffic()-before)/time.Since(began).Seconds(), "B/s")
	f.reportServer(name, cpu)
}

func (f *realFleet) measureRestart(name string, stop func()) {
	before := f.traffic()
	stop()
	f.closePorts()
	pause(f.tb, fleetDownTime)

	began := time.Now()
	f.peakAnon = 0
	f.startServer()
	f.watch(fleetPatience, f.askDevices())
	back := time.Since(began)
	f.rest(time.Minute - back)

	// Check a second time, because an overloaded link can collapse after each device has responded once.
	haveResponded := f.askDevices()
	if !f.watch(10*time.Second, haveResponded) {
		f.watch(fleetPatience-time.Since(began), haveResponded)
		back = time.Since(began)
	}

	f.report(name, f.traffic()-before, "B")
	f.report(name+"_back", min(back, fleetPatience).Seconds(), "s")
	f.report(name+"_responding", float64(f.poll()), "devices")
	f.reportServer(name, 0)
}

func (f *realFleet) serverCPU() time.Duration { return cpuTime(f.tb, []int{f.serverPID()}) }

func (f *realFleet) reportServer(name string, cpuBefore time.Duration) {
	f.report(name+"_cpu", (f.serverCPU() - cpuBefore).Seconds(), "s")
	f.report(name+"_anon", f.peakAnon, "B")
	f.peakAnon = 0
}

// watch samples the server's memory until a condition holds, and reports whether it did within limit.
func (f *realFleet) watch(limit time.Duration, holds func() bool) bool {
	for began := time.Now(); time.Since(began) < limit; {
		pause(f.tb, 250*time.Millisecond)
		anon, _ := rssAnon(f.tb, []int{f.serverPID()})
		f.peakAnon = max(f.peakAnon, anon)
		if holds() {
			return true
		}
	}
	return false
}

func (f *realFleet) rest(length time.Duration) { f.watch(length, func() bool { return false }) }

// traffic returns the mean bytes that a site has sent and received so far, with Ethernet headers.
func (f *realFleet) traffic() float64 {
	const receivedColumn, sentColumn = 0, 8 // see proc_pid_net(5)
	var sum float64
	for _, host := range f.sites {
		err := host.Do(func() error {
			text, err := os.ReadFile("/proc/thread-self/net/dev")
			if err != nil {
				return err
			}

			_, counters, _ := strings.Cut(string(text), "eth0:")
			columns := strings.Fields(counters)
			received, receivedErr := strconv.ParseFloat(columns[receivedColumn], 64)
			sent, sentErr := strconv.ParseFloat(columns[sentColumn], 64)
			sum += received + sent
			return errors.Join(receivedErr, sentErr)
		})
		if err != nil {
			f.tb.Fatalf("count the bytes of %s: %v", host.Name, err)
		}
	}
	return sum / float64(len(f.sites))
}

// askDevices gives each program a new request. The returned function polls the programs, and reports whether all
// of them have received a response.
func (f *realFleet) askDevices() (haveResponded func() bool) {
	for _, p := range f.programs {
		p.request++
		p.hasResponse, p.sent = false, time.Time{}
	}
	return func() bool { return f.poll() == len(f.programs) }
}

// poll advances all programs, and returns how many have their response.
func (f *realFleet) poll() (responses int) {
	for _, p := range f.programs {
		if err := p.poll(); err != nil && !errors.Is(err, os.ErrDeadlineExceeded) {
			p.close()
		}
		if p.hasResponse {
			responses++
		}
	}
	return responses
}

func (f *realFleet) mustRespond() {
	if !f.watch(fleetPatience, f.askDevices()) {
		f.tb.Fatalf("%s: only %d devices respond after %v", f.name(), f.poll(), fleetPatience)
	}
}

func (f *realFleet) closePorts() {
	for _, p := range f.programs {
		p.close()
	}
}

// fleetPort is a connection to an echo device.
type fleetPort interface {
	lab.End
	io.Closer
}

// fleetProgram uses one device from the server. It repeats its request every two seconds until it has
// the response, and then keeps the port open.
type fleetProgram struct {
	open        func() (fleetPort, error)
	port        fleetPort // nil while the port is closed
	request     byte
	sent        time.Time
	hasResponse bool
}

func (p *fleetProgram) poll() error {
	if p.hasResponse {
		return nil
	}

	if p.port == nil {
		port, err := p.open()
		if err != nil {
			return err
		}
		p.port, p.sent = port, time.Time{}
	}

	if err := p.port.SetDeadline(time.Now().Add(time.Millisecond)); err != nil {
		return err
	}
	if time.Since(p.sent) >= 2*time.Second {
		if _, err := p.port.Write([]byte{p.request}); err != nil {
			return err
		}
		p.sent = time.Now()
	}

	got := make([]byte, 256)
	n, err := p.port.Read(got)
	p.hasResponse = bytes.IndexByte(got[:n], p.request) >= 0
	return err
}

func (p *fleetProgram) close() {
	if p.port != nil {
		_ = p.port.Close()
		p.port = nil
	}
}
