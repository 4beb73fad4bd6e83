package main

import (
	"fmt"
	"go/version"
	"os"
	"os/exec"
	"strings"
)

// oldestGo is the oldest Go that may build a release. The programs contain Go's standard library, and earlier
// versions lack security fixes. Keep the toolchain line of go.mod the same.
const oldestGo = "go1.27.5"

// checkGo fails if the Go that builds the programs is too old. That may be a different Go than the one that has
// built this tool.
func (r *release) checkGo() error {
	cmd := exec.Command("go", "env", "GOVERSION")
	cmd.Dir, cmd.Stderr = r.root, os.Stderr
	out, err := cmd.Output()
	if err != nil {
		return fmt.Errorf("get the version of Go: %w", err)
	}

	have, _, _ := strings.Cut(strings.TrimSpace(string(out)), " ") // experiments may follow, as in "X:nodwarf5"
	if version.Compare(have, oldestGo) < 0 {
		return fmt.Errorf("%s lacks security fixes, and a release needs %s or later; install it from https://go.dev/doc/install", have, oldestGo)
	}
	return nil
}
