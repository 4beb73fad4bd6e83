//go:build unix

package service

import (
	"os"
	"runtime"
	"slices"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/registry/naming"
)

// upgradeCommand returns the command that makes the service run this program, or "" if there is none.
func upgradeCommand(installed client.Service) string {
	program, err := os.Executable()
	if err != nil {
		return ""
	}
	return host{}.upgradeCommand(installed, program)
}

func (h host) upgradeCommand(installed client.Service, program string) string {
	if runsCopy := runtime.GOOS == "darwin" || h.hasOurUnit(); runsCopy {
		return naming.ShellWord(program) + " service install"
	}

	// The unit names no directory, so systemd takes the first program in these. The OpenRC script names the last one.
	paths := []string{"/usr/local/sbin/serialspan", "/usr/local/bin/serialspan", "/usr/sbin/serialspan", "/usr/bin/serialspan"}
	if installed.Manager == "OpenRC" {
		paths = paths[len(paths)-1:]
	}
	if at := slices.IndexFunc(paths, h.has); at >= 0 && h.isSameFile(paths[at], program) {
		return installed.Restart
	}
	return "" // this program is not installed, for example a download
}

func (h host) isSameFile(a, b string) bool {
	infoA, errA := os.Stat(h.root + a)
	infoB, errB := os.Stat(h.root + b)
	return errA == nil && errB == nil && os.SameFile(infoA, infoB)
}
