package packaging

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/serialspan/serialspan/tests/internal/artifacts"
	"github.com/serialspan/serialspan/tests/internal/lab"
)

// TestReleaseRefusesOldGo runs the release tool with a stand-in for go, which reports a version and builds nothing.
func TestReleaseRefusesOldGo(t *testing.T) {
	t.Parallel()
	bin := t.TempDir()
	const standIn = "#!/bin/sh\n[ \"$*\" = 'env GOVERSION' ] && echo \"$VERSION\"\n"
	if err := os.WriteFile(filepath.Join(bin, "go"), []byte(standIn), 0o755); err != nil {
		t.Fatal(err)
	}

	for version, isOld := range map[string]bool{
		"go1.25.12": true, "go1.26rc1": true, "go1.26.0": true, "go1.26.7": true, "go1.26.7 X:nodwarf5": true,
		"go1.26.8": false, "go1.26.8 X:nodwarf5": false, "go1.26.8-X:nodwarf5": false, "go1.26.10": false, "go1.27.1": false,
	} {
		dist := filepath.Join(t.TempDir(), "dist")
		cmd := exec.Command(artifacts.Tool(t), "-root", lab.Root(t), "-out", dist)
		cmd.Env = append(os.Environ(), "PATH="+bin, "VERSION="+version)
		out, err := cmd.CombinedOutput()

		isRefused := err != nil && strings.Contains(string(out), "a release needs go1.26.8 or later")
		_, err = os.Stat(dist)
		if hasBegun := err == nil; isRefused != isOld || hasBegun == isOld {
			t.Errorf("with %s, refused = %t and begun = %t, want %t and %t; output:\n%s", version, isRefused, hasBegun, isOld, !isOld, out)
		}
	}
}
