//go:build linux

package service

import (
	"os"
	"testing"

	"github.com/serialspan/serialspan/bridge/client"
)

func TestUpgradeCommand(t *testing.T) {
	const packaged, local, download, restart = "/usr/bin/serialspan", "/usr/local/bin/serialspan", "/tmp/serialspan", "restart it"
	for name, test := range map[string]struct {
		manager, unit, program, want string
		others                       []string
	}{
		"a package":         {manager: "systemd", program: packaged, want: restart},
		"a local binary":    {manager: "systemd", program: local, others: []string{packaged}, want: restart},
		"service install":   {manager: "systemd", unit: unitMark, program: local, want: local + " service install"},
		"a download":        {manager: "systemd", program: download, others: []string{packaged}},
		"a shadowed binary": {manager: "systemd", program: packaged, others: []string{local}},
		"OpenRC":            {manager: "OpenRC", program: packaged, others: []string{local}, want: restart},
	} {
		h := host{root: t.TempDir(), rootUID: os.Geteuid()}
		must(t, os.Chmod(h.root, 0o755))
		must(t, h.writeFile(unitFile, []byte(test.unit), 0o644))
		for _, path := range append(test.others, test.program) {
			must(t, h.writeFile(path, nil, 0o755))
		}

		if got := h.upgradeCommand(client.Service{Manager: test.manager, Restart: restart}, test.program); got != test.want {
			t.Errorf("%s: the command is %q, want %q", name, got, test.want)
		}
	}
}
