package surface

// GoldenFiles lists each package that has a wire format, with its golden file and the test that checks it. Changing
// these files breaks compatibility with deployed agents.
var GoldenFiles = []struct{ Pkg, File, Test string }{
	{"mesh/roster", "record.hex", "TestRecordGolden"},
	{"mesh/internal/join", "datagrams.hex", "TestGolden"},
	{"mesh/internal/probe", "probes.hex", "TestRoundTripAndGolden"},
	{"mesh/internal/beacon", "beacon.hex", "TestGolden"},
	{"mesh/internal/plane", "datagrams.hex", "TestGolden"},
	{"mesh/internal/tunnel", "bare.hex", "TestBareGolden"},
	{"mesh/internal/tunnel", "headers.hex", "TestHeadersGolden"},
	{"mesh/internal/quicnet", "header_session.hex", "TestHeaderGolden"},
	{"mesh/internal/gossip", "digest.hex", "TestFramesGolden"},
	{"mesh/internal/trust/admission", "gift.hex", "TestGoldenBytes"},
	{"mesh/internal/trust/keyring", "statement.hex", "TestStatement"},
	{"mesh/internal/trust/removal", "statement.hex", "TestStatement"},
	{"registry", "entry.hex", "TestGoldenBytes"},
	{"bridge/session", "open.hex", "TestGolden"},
	{"bridge/capture", "all.hex", "TestGolden"},
	{"bridge/attach/internal/record", "rest.hex", "TestRecordGolden"},
	{"bridge/internal/protocol/rfc2217", "commands.txt", "TestTranscripts"},
	{"bridge/esphome", "device.txt", "TestGolden"},
	{"cmd/serialspan/internal/control", "status.json", "TestGolden"},
}
