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

// cableTest plays many histories at once. A virtual machine beside it would not boot in time.
const cableTest = "TestCable"

// setupTest builds and installs what the light tests need. It runs before them, so that on a new
// machine no test bounds a time while its neighbour compiles.
const setupTest = "TestSetup"

// building are the tests of ./tests that mostly compile, in their order. The first does not use the
// release, so the cluster's test builds that, at its higher priority.
var building = []string{
	"TestBuildIsReproducible", "TestRelease", "TestGoldenBytesAreChecked", "TestPromiseProgramsDarwin", "TestTalosValidators",
	"TestReleaseForWindows", "TestTypesOfOtherSystems",
}

// otherSystems are the tests of ./tests that run the back end of Windows and macOS.
var otherSystems = []string{"TestPortable", "TestWindows"}

// sleepers are parallel tests of ./tests that wait for long with hardly any processor time.
// They don't count for hostsAtOnce.
var sleepers = []string{"TestNATForgets", "TestZWaveLate", "TestClocks", "TestSilenceIsCheap", "TestClientLost", "TestHistory", "TestRecipeWhyItStopped"}

// longest are the other parallel tests of ./tests that start first, so that none of them ends the lane alone.
// None boots a virtual machine, because the sleepers start at the same moment.
var longest = []string{"TestReadme", "TestZWaveUpdate", "TestZWave"}

// light are the tests of ./tests that bound a time and mostly wait. They may run beside each other.
// The longest come first.
var light = []string{
	"TestZWaveAssist", "TestZWaveCuts", "TestZigbee", "TestCuts", "TestKubeSpan", "TestNATRelay", "TestKubeSpanWithoutRights",
	"TestKubeSpanAddress", "TestPowerFailure", "TestRebootBehindNAT", "TestSilenceIsSaid",
}

// simulated are the packages whose tests compute, or run in virtual time. The longest come first.
var simulated = []string{
	"./mesh", "./cmd/serialspan/internal/registrysync", "./mesh/internal/gossip", "./mesh/internal/quicnet",
	"./mesh/internal/join", "./mesh/peering", "./mesh/roster", "./mesh/identity", "./bridge/session",
	"./bridge", "./bridge/use", "./bridge/internal/device", "./bridge/internal/link", "./bridge/internal/modbus", "./bridge/internal/uart",
	"./bridge/esphome", "./bridge/zwave", "./bridge/internal/ash", "./bridge/profile", "./configs", "./configs/profiles", "./configs/ser2net", "./cmd/serialspan/internal/turns",
}

// slowUnits are the other packages whose tests take longest. They start first.
var slowUnits = []string{"./cmd/serialspan/internal/agent", "./bridge/attach"}

// lanes returns the queues of each lane. Each test of ./tests and each package is in one of them.
// arch is a result of narrowArch.
func (g *gate) lanes(tests []wholeTest, arch string) map[string][]queue {
	builds := []job{crossBuild("arm64"), crossBuild("arm")}
	cluster := []job{goTest("tests/internal/kube", "", []string{"./tests/internal/kube"}, "-count=1")}
	systems := portableJobs()
	var asleep, hosts, cable, setup, timed, alone []job
	for _, t := range tests {
		switch j := g.whole(t.name); {
		case slices.Contains(building, t.name):
			builds = append(builds, j)
		case t.name == clusterTest:
			cluster = append(cluster, j)
		case t.name == cableTest:
			cable = append(cable, j)
		case slices.Contains(otherSystems, t.name):
			systems = append(systems, j)
		case t.name == setupTest:
			setup = append(setup, j)
		case slices.Contains(sleepers, t.name):
			asleep = append(asleep, j)
		case t.parallel:
			hosts = append(hosts, j)
		case slices.Contains(light, t.name):
			timed = append(timed, j)
		default:
			alone = append(alone, j)
		}
	}
	for _, name := range g.harness {
		if name != "./tests/internal/kube" {
			hosts = append(hosts, g.raced(path.Clean(name), []string{name}))
		}
	}
	others := slices.Clone(slowUnits)
	for _, name := range g.units {
		if !slices.Contains(simulated, name) && !slices.Contains(slowUnits, name) {
			others = append(others, name)
		}
	}
	return map[string][]queue{
		"builds":     {{jobs: builds}},
		"simulation": {{jobs: []job{g.raced("simulated packages", simulated), narrow("simulated packages", arch, simulated)}}},
		"kubernetes": {{jobs: append(cluster, kubeTests())}},
		"hosts":      {{jobs: asleep, atOnce: len(asleep)}, {jobs: hosts, atOnce: hostsAtOnce}},
		"cable":      {{jobs: cable}},
		"systems":    {{jobs: systems}},
		"timed":      {{first: setup, jobs: timed, atOnce: timedAtOnce}},
		"alone":      {{jobs: alone}},
		"units":      {{jobs: []job{g.raced("other packages", others), narrow("other packages", arch, others)}}},
	}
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

// rest is make test-all. It runs the chosen lanes one after another, with the background lanes beneath them.
func (g *gate) rest(ctx context.Context, chosen []string) {
	tests, ok := g.prepare(ctx)
	if !ok {
		return
	}
	lanes := g.lanes(tests, narrowArch(ctx))
	var background sync.WaitGroup
	for _, name := range chosen {
		if slices.Contains(backgroundLanes, name) {
			background.Go(func() { g.phase(ctx, phase{name: name, background: true}, lanes[name]...) })
		} else {
			g.phase(ctx, phase{name: name}, lanes[name]...)
		}
	}
	background.Wait()
}
