package main

import (
	"context"
	"fmt"
	"path"
	"slices"
	"strings"
	"sync"
)

// laneNames are the lanes of make test-all, in the order in which they start.
var laneNames = []string{"builds", "simulation", "kubernetes", "hosts", "cable", "systems", "timed", "alone", "units"}

// backgroundLanes run beneath the others, and take only the processor time that those leave idle.
// Their tests have no timeouts in real time.
var backgroundLanes = []string{"builds", "simulation"}

const (
	// hostsAtOnce is how many whole-program tests run side by side. They mostly wait, but
	// each virtual machine takes a processor while it boots.
	hostsAtOnce = 4
	// timedAtOnce is the same for the tests that bound a time.
	timedAtOnce = 3
)

// clusterTest has no neighbours but the background. It runs Kubernetes and two virtual machines at once,
// and Z-Wave JS gives up on a stick whose machine gets no processor for seconds.
const clusterTest = "TestKubernetes"

// chartUpgradeTest starts its own Kubernetes, in the same lane as clusterTest.
const chartUpgradeTest = "TestHelmUpgrade"

// cableTest plays many histories at once. A virtual machine beside it would not boot in time.
const cableTest = "TestCable"

// setupTest builds and installs what the light tests need. It runs before them, so that on a new
// machine no test bounds a time while its neighbour compiles.
const setupTest = "TestSetup"

// building are the end-to-end tests that mostly compile, in their order. The first does not use the
// release, so a test of another lane builds that, at its higher priority.
var building = []string{
	"TestBuildIsReproducible", "TestRelease", "TestGoldenBytesAreChecked", "TestPromiseProgramsDarwin", "TestTalosValidators",
	"TestReleaseForWindows", "TestReleaseLicenses", "TestTypesOfOtherSystems",
}

// otherSystems are the end-to-end tests that run the back end of Windows and macOS.
var otherSystems = []string{"TestPortable", "TestWindows"}

// sleepers are parallel end-to-end tests that wait for long with hardly any processor time.
// They don't count for hostsAtOnce.
var sleepers = []string{"TestNATForgets", "TestZWaveLate", "TestClocks", "TestIdleTraffic", "TestClientLost", "TestHistory", "TestRecipeWhyItStopped", "TestPrometheus"}

// longest are the other parallel end-to-end tests that start first, so that none of them ends the lane alone.
// None boots a virtual machine, because the sleepers start at the same moment.
var longest = []string{"TestReadme", "TestZWaveReopen", "TestZWaveUpdate", "TestZWave"}

// light are the end-to-end tests that bound a time and mostly wait. They may run beside each other.
// The longest come first.
var light = []string{
	"TestNATForgetsInTime", "TestZWaveAssist", "TestZWaveCuts", "TestZigbee", guaranteesTest, "TestCuts", "TestKubeSpan", "TestNATRelay", "TestKubeSpanWithoutRights",
	"TestKubeSpanBehindFirewall", "TestKubeSpanAddress", "TestPowerFailure", "TestRebootBehindNAT", "TestUnresponsiveHostIsReported", "TestNarrowLinksInTime",
	"TestZWaveUpgradeAndDowngrade", "TestDemoOnceInTime",
}

// simulated are the packages whose tests compute, or run in virtual time. The longest come first.
var simulated = []string{
	"./mesh", "./cmd/serialspan/internal/agent/cluster/registrysync", "./mesh/internal/gossip", "./mesh/internal/quicnet",
	"./mesh/internal/join", "./mesh/peering", "./mesh/roster", "./mesh/identity", "./bridge/session",
	"./bridge", "./bridge/use", "./bridge/internal/device", "./bridge/internal/history", "./bridge/internal/link", "./bridge/internal/modbus/simulation", "./bridge/internal/modbus", "./bridge/internal/uart",
	"./bridge/esphome", "./bridge/zwave", "./bridge/internal/zigbee/ash", "./bridge/profile", "./configs", "./configs/profiles", "./configs/ser2net", "./cmd/serialspan/internal/agent/owner/standby/takeover",
}

// slowUnits are the other packages whose tests take longest. They start first.
var slowUnits = []string{"./cmd/serialspan/internal/agent", "./bridge/attach"}

// lanes are the queues of each lane, by its name.
type lanes map[string][]queue

// add appends jobs to the last queue of a lane.
func (l lanes) add(lane string, jobs ...job) {
	q := &l[lane][len(l[lane])-1]
	q.jobs = append(q.jobs, jobs...)
}

// hasJobs reports whether there is anything to run in a lane.
func (l lanes) hasJobs(lane string) bool {
	return slices.ContainsFunc(l[lane], func(q queue) bool { return len(q.jobs) > 0 })
}

// allLanes are the lanes of make test-all. Each end-to-end test and each package is in one of them.
// arch is a result of narrowArch.
func (g *gate) allLanes(tests []wholeTest, arch string) lanes {
	l := g.lanesOf(tests, g.units)
	l.add("builds", crossBuild("arm64"), crossBuild("arm"))
	l.add("systems", portableJobs()...)
	for _, name := range g.harness {
		if name == "./tests/internal/kube" {
			l["kubernetes"][0].first = []job{goTest(path.Clean(name), "", []string{name}, "-count=1")}
		} else {
			l.add("hosts", g.raced(path.Clean(name), []string{name}))
		}
	}
	virtual, others := splitUnits(g.units)
	l.add("builds", narrow("simulated packages", arch, virtual))
	l.add("units", narrow("other packages", arch, others), kubeTests())
	return l
}

// lanesOf returns lanes that run these end-to-end tests, and these packages under the race detector.
// The lanes also run all full-size tests without the race detector.
func (g *gate) lanesOf(tests []wholeTest, units []string) lanes {
	l := lanes{}
	for _, name := range laneNames {
		l[name] = []queue{{}}
	}
	l["hosts"] = []queue{{atOnce: len(sleepers)}, {atOnce: hostsAtOnce}}
	l["timed"] = []queue{{atOnce: timedAtOnce}}
	for _, t := range tests {
		switch j := g.whole(t); {
		case t.name == setupTest:
			l["timed"][0].first = []job{j}
		case slices.Contains(sleepers, t.name):
			l["hosts"][0].jobs = append(l["hosts"][0].jobs, j)
		default:
			l.add(laneOf(t), j)
		}
	}
	virtual, others := splitUnits(units)
	l.add("simulation", g.raced("simulated packages", virtual), g.fullSizeTests())
	l.add("units", g.raced("other packages", others))
	return l
}

// laneOf returns the lane of an end-to-end test.
func laneOf(t wholeTest) string {
	switch {
	case slices.Contains(building, t.name):
		return "builds"
	case t.name == clusterTest, t.name == chartUpgradeTest:
		return "kubernetes"
	case t.name == cableTest:
		return "cable"
	case slices.Contains(otherSystems, t.name):
		return "systems"
	case t.parallel:
		return "hosts"
	case slices.Contains(light, t.name):
		return "timed"
	}
	return "alone"
}

// splitUnits returns the packages of the lanes simulation and units, each with the longest first.
func splitUnits(units []string) (virtual, others []string) {
	isAbsent := func(name string) bool { return !slices.Contains(units, name) }
	virtual, others = slices.DeleteFunc(slices.Clone(simulated), isAbsent), slices.DeleteFunc(slices.Clone(slowUnits), isAbsent)
	for _, name := range units {
		if !slices.Contains(simulated, name) && !slices.Contains(slowUnits, name) {
			others = append(others, name)
		}
	}
	return virtual, others
}

// chooseLanes returns the lanes that a value of LANE names, with commas between them. "" means all.
func chooseLanes(text string) ([]string, error) {
	if text == "" {
		return laneNames, nil
	}
	chosen := strings.Split(text, ",")
	for _, name := range chosen {
		if !slices.Contains(laneNames, name) {
			return nil, fmt.Errorf("no lane %q; LANE takes %s", name, strings.Join(laneNames, ", "))
		}
	}
	return slices.DeleteFunc(slices.Clone(laneNames), func(name string) bool { return !slices.Contains(chosen, name) }), nil
}

// all is make test-all.
func (g *gate) all(ctx context.Context, chosen []string) {
	if tests, ok := g.prepare(ctx); ok {
		g.runLanes(ctx, g.allLanes(tests, narrowArch(ctx)), chosen)
	}
}

// runLanes runs the chosen lanes one after another, with the background lanes beneath them.
func (g *gate) runLanes(ctx context.Context, l lanes, chosen []string) {
	var background sync.WaitGroup
	for _, name := range chosen {
		switch {
		case !l.hasJobs(name):
		case slices.Contains(backgroundLanes, name):
			background.Go(func() { g.phase(ctx, phase{name: name, background: true}, l[name]...) })
		default:
			g.phase(ctx, phase{name: name}, l[name]...)
		}
	}
	background.Wait()
}
