package publish

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/serialspan/serialspan/bridge/profile"
)

func TestConsoleAdvice(t *testing.T) {
	file := filepath.Join(t.TempDir(), "model")
	for model, want := range map[string]string{"Raspberry Pi 4 Model B\x00": "remove console=serial0 ", "ODROID-N2\x00": "remove console=ttyS0 "} {
		if err := os.WriteFile(file, []byte(model), 0o600); err != nil {
			t.Fatal(err)
		}
		if have := consoleAdvice(profile.Candidate{Path: "/dev/ttyS0"}, file); !strings.HasPrefix(have, want) {
			t.Errorf("advice on %q = %q, want the prefix %q", model, have, want)
		}
	}
}
