package tests

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/serialspan/serialspan/tests/internal/lab"
)

// golden lists each package that has a wire format, with its golden file and the test that checks it. Changing
// these files breaks compatibility with deployed agents.
var golden = []struct{ pkg, file, test string }{
	{"mesh/roster", "record.hex", "TestRecordGolden"},
	{"mesh/internal/join", "datagrams.hex", "TestGolden"},
	{"mesh/internal/probe", "probes.hex", "TestRoundTripAndGolden"},
	{"mesh/internal/beacon", "beacon.hex", "TestGolden"},
	{"mesh/internal/plane", "datagrams.hex", "TestGolden"},
	{"mesh/internal/tunnel", "bare.hex", "TestBareGolden"},
	{"mesh/internal/quicnet", "header_session.hex", "TestHeaderGolden"},
	{"mesh/internal/gossip", "digest.hex", "TestFramesGolden"},
	{"mesh/internal/trust/admission", "gift.hex", "TestGoldenBytes"},
	{"mesh/internal/trust/keyring", "statement.hex", "TestStatement"},
	{"mesh/internal/trust/removal", "statement.hex", "TestStatement"},
	{"registry", "entry.hex", "TestGoldenBytes"},
	{"bridge/session", "open.hex", "TestGolden"},
	{"bridge/capture", "all.hex", "TestGolden"},
	{"bridge/attach/internal/record", "rest.hex", "TestRecordGolden"},
	{"bridge/rfc2217", "commands.txt", "TestTranscripts"},
	{"bridge/esphome", "device.txt", "TestGolden"},
	{"cmd/serialspan/internal/control", "status.json", "TestGolden"},
}

// upToLastDigit finds each line up to its last digit that is not in a comment.
var upToLastDigit = regexp.MustCompile(`(?m)^[^#\n]*[0-9]`)

// TestGoldenBytesAreChecked changes a digit in each line of a copy of each golden file. The
// package's test must pass before that, and fail after it.
func TestGoldenBytesAreChecked(t *testing.T) {
	t.Parallel()
	for _, g := range golden {
		t.Run(g.pkg, func(t *testing.T) {
			dir := t.TempDir()
			program := filepath.Join(dir, "golden.test")
			if out, err := lab.Go(t, "test", "-vet=off", "-ldflags=-s -w", "-c", "-o", program, "./"+g.pkg).CombinedOutput(); err != nil {
				t.Fatalf("build: %v\n%s", err, out)
			}
			if err := os.CopyFS(filepath.Join(dir, "testdata"), os.DirFS(filepath.Join("..", g.pkg, "testdata"))); err != nil {
				t.Fatal(err)
			}

			says := func(want string) {
				t.Helper()
				cmd := exec.CommandContext(t.Context(), program, "-test.v", "-test.run=^"+g.test+"$")
				cmd.Dir = dir
				if out, _ := cmd.CombinedOutput(); !strings.Contains(string(out), "--- "+want+": "+g.test+" ") {
					t.Fatalf("want %s of %s with this %s:\n%s", want, g.test, g.file, out)
				}
			}
			says("PASS")

			path := filepath.Join(dir, "testdata", g.file)
			text, err := os.ReadFile(path)
			if err != nil {
				t.Fatal(err)
			}
			for _, at := range upToLastDigit.FindAllIndex(text, -1) {
				text[at[1]-1] ^= 1 // still a digit
			}
			if err := os.WriteFile(path, text, 0o600); err != nil {
				t.Fatal(err)
			}
			says("FAIL")
		})
	}
}

// TestArchGoldenFilesAreDocumented checks that docs/development/protocols.md mentions every golden file.
func TestArchGoldenFilesAreDocumented(t *testing.T) {
	text, err := os.ReadFile("../docs/development/protocols.md")
	if err != nil {
		t.Fatal(err)
	}
	for _, g := range golden {
		if file := g.pkg + "/testdata/" + g.file; !strings.Contains(string(text), "`"+file+"`") {
			t.Errorf("docs/development/protocols.md does not name %s", file)
		}
	}
}
