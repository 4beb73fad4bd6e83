//go:build unix

package service

import (
	"context"
	_ "embed"
	"fmt"
	"os"
	"strings"

	"github.com/serialspan/serialspan/bridge/client"
)

// packagedUnit is a copy of deploy/systemd/serialspan.service.
//
//go:embed serialspan.service
var packagedUnit string

const (
	unitFile    = "/etc/systemd/system/serialspan.service"
	unitProgram = "/usr/local/libexec/serialspan"
	// packageUnitFile is the unit file that the Debian and Fedora packages install.
	packageUnitFile = "/usr/lib/systemd/system/serialspan.service"
	// unitMark is the first line of the unit file that Install writes. A unit file without this line is never
	// overwritten or removed.
	unitMark = "# Made by \"serialspan service install\", which overwrites it. Use \"systemctl edit\" for changes.\n"
)

func (h host) installUnit(ctx context.Context, o Options) error {
	const enable = "start it with: systemctl enable --now serialspan"
	switch {
	case !h.has("/run/systemd/system"): // sd_booted(3)
		return client.Errorf(client.Unsupported, `have its init system run "serialspan agent"`, "this host does not run systemd")
	case h.has(packageUnitFile):
		return client.Errorf(client.Exists, enable, "the serialspan package already provides a service")
	case h.has(unitFile) && !h.hasOurUnit():
		return client.Errorf(client.Exists, "remove it, or "+enable, "%s already exists", unitFile)
	}

	if err := h.copyProgram(o.Program, unitProgram); err != nil {
		return err
	}
	if err := h.run(ctx, "systemd-sysusers", "--inline", "g serialspan -"); err != nil {
		return err
	}
	unit := unitMark + strings.Replace(packagedUnit, "\nExecStart=serialspan ", "\nExecStart="+unitProgram+" ", 1)
	if err := h.writeFile(unitFile, []byte(unit), 0o644); err != nil {
		return err
	}

	// During a restart, applications keep their PTYs. Without a configuration systemd skips the start.
	for _, args := range [][]string{{"daemon-reload"}, {"enable", "serialspan"}, {"restart", "serialspan"}} {
		if err := h.run(ctx, append([]string{"systemctl"}, args...)...); err != nil {
			return err
		}
	}

	state := "the agent is running, and will start at every boot"
	if !h.isConfigured() {
		state = `the service is installed; "sudo serialspan init" or "sudo serialspan join" will offer to start it`
	}
	_, err := fmt.Fprintf(o.Out, "%s\nprogram: %s\nlog:     journalctl -u serialspan\n"+
		"Members of the group serialspan can attach devices without sudo. Opening a PTY needs the serial port group, usually dialout.\n",
		state, unitProgram)
	return err
}

func (h host) removeUnit(ctx context.Context, o Options) error {
	switch {
	case h.hasOurUnit():
	case h.has(packageUnitFile):
		return notInstalled(`remove the package: "apt purge serialspan" or "dnf remove serialspan"`)
	case h.has("/etc/init.d/serialspan"):
		return notInstalled("remove the package: apk del serialspan")
	case h.has(unitFile):
		return notInstalled(`run "systemctl disable --now serialspan", and delete ` + unitFile)
	default:
		return notInstalled("if you started an agent manually, stop it")
	}

	if err := h.run(ctx, "systemctl", "disable", "--now", "serialspan"); err != nil {
		return err
	}
	if err := h.remove(unitProgram, unitFile); err != nil {
		return err
	}
	if err := h.run(ctx, "systemctl", "daemon-reload"); err != nil {
		return err
	}

	_, err := fmt.Fprintf(o.Out, removedMessage, "/var/lib/serialspan")
	return err
}

func (h host) hasOurUnit() bool {
	text, _ := os.ReadFile(h.root + unitFile) // text is empty if the file does not exist
	return strings.HasPrefix(string(text), unitMark)
}
