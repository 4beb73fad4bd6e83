package service_test

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/serialspan/serialspan/cmd/serialspan/internal/cli/service"
)

func TestLogIsBounded(t *testing.T) {
	path := filepath.Join(t.TempDir(), "log")
	for run := range 2 { // the second run appends to the same file
		log, err := service.NewLog(path, 12)
		if err != nil {
			t.Fatal(err)
		}
		for line := range 4 {
			if _, err := fmt.Fprintf(log, "%d.%d\n", run, line); err != nil {
				t.Fatal(err)
			}
		}
	}

	for name, want := range map[string]string{path + ".1": "0.3\n1.0\n1.1\n", path: "1.2\n1.3\n"} {
		have, err := os.ReadFile(name)
		if err != nil || string(have) != want {
			t.Fatalf("%s has %q, %v; want %q", name, have, err, want)
		}
		if info, _ := os.Stat(name); info.Mode().Perm() != 0o600 {
			t.Errorf("%s has mode %v, want 0600", name, info.Mode())
		}
	}
}
