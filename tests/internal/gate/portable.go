package main

import (
	"slices"
	"strings"
)

// portablePackages lists the packages whose behaviour depends on -tags portable. All their tests also run with
// that tag.
var portablePackages = []string{
	"./bridge/publish", "./bridge/homeassistant", "./bridge/internal/kernel/port", "./bridge/publish/internal/gateway", "./bridge/mdns", "./bridge/pathwatch",
	"./bridge/attach/internal/sockport", "./bridge/attach/internal/streamport", "./mesh/internal/underlay", "./mesh/internal/beacon",
	"./cmd/serialspan/internal/cli/run", "./bridge/internal/kernel/standstill", "./bridge/internal/accept",
}

// attachPackage also depends on the tag, but most of its tests need PTYs. attachTests lists those that do not.
const attachPackage = "./bridge/attach"

var attachTests = []string{
	"TestTCPBothWays", "TestSecondClientTakesOver", "TestProbeOfFreePort", "TestClientComesBackInOutage", "TestBusyOfListener",
	"TestRefusedClientIsNoGap", "TestWebPage", "TestUnreadTCP", "TestRFC2217", "TestRFC2217Refuses", "TestRFC2217Outputs",
	"TestRFC2217LearnsTheLine", "TestModbusTCPClients", "TestModbusTCPExceptions",
	"TestModbusOnASharedPort", "TestModbusOverRFC2217", "TestShare", "TestShareLines", "TestShareEndsBreak",
	"TestStalledReaderIsDropped", "TestFrom", "TestWildcards", "TestHalfClose", "TestHalfCloseOfChatteringDevice",
	"TestShortConnections", "TestTelnetSynch", "TestSilentClientGetsTheFirstReply",
}

// portableJobs returns the jobs that test the Windows and macOS back end on Linux.
func portableJobs() []job {
	flags := []string{"-tags=portable", "-count=1", "-shuffle=on", "-short"}
	whole := goTest("portable packages", "portable", portablePackages, flags...)
	ports := goTest("portable attachments", "portable", []string{attachPackage}, slices.Concat(flags, []string{"-run=^(" + strings.Join(attachTests, "|") + ")$"})...)
	whole.private, ports.private = true, true
	return []job{whole, ports}
}
