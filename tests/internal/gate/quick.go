package main

import (
	"context"
	"fmt"
	"slices"
	"strings"
)

// quickTests lists the end-to-end tests that run for each change. All others, including new ones, run only in make
// test-all. Don't add a test that starts a machine, builds a release, or needs any release but the newest. If the
// quick gate takes more than 20 minutes with warm caches, remove the slowest tests.
var quickTests = []string{
	// The builds and cable lanes.
	"TestTypesOfOtherSystems", cableTest,

	// The timed lane.
	"TestSetup", "TestCuts", "TestKubeSpan", "TestKubeSpanAddress", "TestKubeSpanWithoutRights", "TestNATRelay", "TestPowerFailure",
	"TestRebootBehindNAT", "TestUnresponsiveHostIsReported", "TestZWaveAssist", "TestZWaveCuts", "TestZigbee",
	"TestDemoOnceInTime", "TestNarrowLinksInTime", "TestNATForgetsInTime", ordinaryTest,

	// The hosts lane.
	"TestAnyVersionText", "TestBytesAreExact", "TestCableGoLibrary", "TestCableGpsd", "TestCableModelOfRepeats",
	"TestCableTableIsCovered", "TestCannotStart",
	"TestAppWebUI", "TestAppOptions", "TestChartAdminToken", "TestChartConfigCheck", "TestChartConfigCheckOmitted", "TestChartNotesByVersion",
	"TestChartCapabilities", "TestChartLeave", "TestChartCustomTaints", "TestChartReusedValues", "TestChartValueMistakes",
	"TestChartLabels", "TestChartPodValues", "TestChartProbe", "TestChartTolerations", "TestChartUninstallHook", "TestDemoOutage",
	"TestClientLost", "TestClocks", "TestClonedDisk", "TestConsoleOutlivesItsAgent", "TestConsoleSocket",
	"TestDamagedIdentityOnFullDisk", "TestDeviceIsPlainFile", "TestESPHome", "TestESPHomeMesh",
	"TestEventsOutliveAKill", "TestFullDisk", "TestGatewayByCommand", "TestGrafana", "TestSIGHUP", "TestHistory",
	"TestHostileControls", "TestHostileForgedLeave", "TestHostileFrames", "TestHostileIsMember", "TestHostileReport", "TestHostReport", "TestHostileSizes", "TestHostileAbandonedStreams",
	"TestImport", "TestImportDifferential", "TestJunk", "TestKeptHistory", "TestLAN", "TestLastCloseOverRestarts",
	"TestLogMergesRepeats", "TestLossyNetwork", "TestMDNSPortTaken", "TestManifest", "TestManifestExamplesMinimumVersion", "TestManifestNotesRecommendStandby",
	"TestManifestOfGitOps", "TestManifestOfOlderKubernetes", "TestManifestWebSocket", "TestManualByTools", "TestManyPTYs",
	"TestModbusPrograms", "TestModbusRealMasters", "TestModbusServerRealMasters",
	"TestModbusThroughCuts", "TestNATChangesAtRest", "TestNATDirect",
	"TestNoDescriptors", "TestNothingInClear",
	"TestProgramsOnPTY", "TestProgramsUnderRun", "TestPromiseMembers", "TestPromisePrograms", "TestPromiseStoredData",
	"TestPublishStandby", "TestReadOnlyDisk", "TestRecipeWhyItStopped", "TestRelayMoves",
	"TestReplayAndOversize", "TestRestart", "TestRestartAfterKill", "TestRestartWithoutAttachment", "TestRotateAndRemove",
	"TestRunStandsInForItsProgram", "TestSameLink", "TestSameNameElsewhere", "TestIdleTraffic", "TestSmallMTU", "TestBaudRate",
	"TestStaleLinks", "TestStandby", "TestTalosFirewall", "TestUpdateUnderTraffic", "TestVersions", "TestWrongSecret", "TestZWave",
	"TestZWaveLate", "TestZWaveNodeIDsOverRestart", "TestZWaveThroughHTTPS", "TestZigbeeCost",
	"TestChartModes", "TestChartNotesNumericIDs", "TestEmptiedConfigurationIsNotEdited", "TestPromiseExitCodes", "TestRefusalNamesTheLimit",
	"TestBusNumbersSwapAtBoot", "TestJoinThroughPortForward", "TestJoinViaRelease", "TestPlainModbusNote", "TestPromiseHubs", "TestAilingHosts",
	"TestKeeperRestartsAlone", "TestTCPClientsAcrossExits",
	"TestUIAddresses", "TestUIAppLoopback", "TestUIOtherUser", "TestUIWithoutPort",
	"TestVolatileMachineID", "TestVolatileStateIsAvoided", "TestVolatileStateIsNoted", "TestPageByteSizes",
	"TestExcusesOfAnOrdinaryDay", "TestProgramSize", "TestExitedScriptInOutage", "TestPlainPollersInShortOutage",
}

// quickRaced lists the packages that run under the race detector for each change, including their subpackages.
// Their goroutines share ports, PTYs and sockets.
var quickRaced = []string{
	"./bridge/attach", "./bridge/use", "./bridge/internal/kernel/pty", "./bridge/internal/kernel/port", "./bridge/publish/internal/device",
	"./bridge/internal/stream/age", "./bridge/publish/internal/history", "./bridge/internal/stream/link", "./mesh/rawio",
	"./cmd/serialspan/internal/control", "./cmd/serialspan/internal/web",
	"./tests/internal/gate", // for TestStress, which make test omits
}

// quickPart returns the subset of the tests and packages that runs for each change.
func quickPart(tests []wholeTest, units []string) ([]wholeTest, []string) {
	isLeftOut := func(unit string) bool {
		return !slices.ContainsFunc(quickRaced, func(tree string) bool { return strings.HasPrefix(unit+"/", tree+"/") })
	}
	return slices.DeleteFunc(slices.Clone(tests), func(t wholeTest) bool { return !slices.Contains(quickTests, t.name) }),
		slices.DeleteFunc(slices.Clone(units), isLeftOut)
}

// change implements make test-change. It returns a summary of what the quick gate omits.
func (g *gate) change(ctx context.Context, chosen []string) string {
	all, ok := g.prepare(ctx)
	if !ok {
		return ""
	}

	g.env = append(g.env, "SERIALSPAN_TEST_RELEASES=newest")
	tests, units := quickPart(all, g.units)
	l := g.lanesOf(tests, units)
	if !slices.ContainsFunc(chosen, l.hasJobs) {
		return "the quick gate has nothing in these lanes; run make test-all LANE=" + strings.Join(chosen, ",")
	}

	g.runLanes(ctx, l, chosen)
	return fmt.Sprintf(`
the quick gate leaves out: %d of %d tests of whole programs, the race detector for %d of %d packages, the %d packages that the tests are made of, `+
		`releases before the newest, 32 bits, builds for other systems, and %s; "make test-all" runs them`,
		len(all)-len(tests), len(all), len(g.units)-len(units), len(g.units), len(g.harness), kubeModule)
}
