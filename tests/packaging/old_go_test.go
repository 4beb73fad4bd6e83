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
		"go1.26.12": true, "go1.27rc1": true, "go1.27.0": true, "go1.27.4": true, "go1.27.4 X:nodwarf5": true,
		"go1.27.5": false, "go1.27.5 X:nodwarf5": false, "go1.27.5-X:nodwarf5": false, "go1.27.10": false, "go1.28.1": false,
	} {
		dist := filepath.Join(t.TempDir(), "dist")
		cmd := exec.Command(artifacts.Tool(t), "-root", lab.Root(t), "-out", dist)
		cmd.Env = append(os.Environ(), "PATH="+bin, "VERSION="+version)
		out, err := cmd.CombinedOutput()

		isRefused := err != nil && strings.Contains(string(out), "a release needs go1.27.5 or later")
		_, err = os.Stat(dist)
		if hasBegun := err == nil; isRefused != isOld || hasBegun == isOld {
			t.Errorf("with %s, refused = %t and begun = %t, want %t and %t; output:\n%s", version, isRefused, hasBegun, isOld, !isOld, out)
		}
	}
}
