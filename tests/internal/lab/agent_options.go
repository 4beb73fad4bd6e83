package lab

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// AgentOptions configures StartAgentWith. The zero value runs the current build locally.
type AgentOptions struct {
	Program string
	Host    *Host
	Manager *Manager
	UARTs   []*UART // simulated UARTs to make visible to the agent
	// AsUnit gives the agent only the capabilities of the systemd unit.
	AsUnit bool
	// MachineID overrides the agent's machine-id(5). It requires root.
	MachineID string
	// Env has additional environment variables, as NAME=VALUE.
	Env []string
}

// withMachineID is a script that runs a command with $0 as its machine ID. A container may lack /etc/machine-id,
// and the agent then reads that of D-Bus, which must not be on tmpfs.
const withMachineID = `mount -t tmpfs tmpfs /var/lib
mkdir /var/lib/dbus
id=$(mktemp -p /var/tmp)
echo "$0" >"$id"
touch /var/lib/dbus/machine-id
mount --bind "$id" /var/lib/dbus/machine-id
[ ! -e /etc/machine-id ] || mount --bind /var/lib/dbus/machine-id /etc/machine-id
rm "$id"
exec "$@"`

// StartAgentWith is StartAgent with options.
func StartAgentWith(tb testing.TB, o AgentOptions, name, secretFile string, more Settings) *Agent {
	tb.Helper()
	a := &Agent{Name: name, Program: o.Program, tb: tb, host: o.Host, manager: o.Manager}
	if a.Program == "" {
		a.Program = Program(tb)
	}
	if o.UARTs != nil {
		a.startCommand = starterWithUARTs(tb, o.UARTs)
	}

	if o.AsUnit {
		NeedTools(tb, "setpriv")
		unit, err := os.ReadFile(filepath.Join(Root(tb), "deploy/systemd/serialspan.service"))
		if err != nil {
			tb.Fatal(err)
		}
		set := regexp.MustCompile(`(?m)^CapabilityBoundingSet=(.*)`).FindStringSubmatch(string(unit))[1]
		a.wrapper = []string{"setpriv", "--no-new-privs", "--bounding-set", "-all" + strings.ToLower(strings.ReplaceAll(" "+set, " CAP_", ",+"))}
	}
	if o.MachineID != "" {
		a.wrapper = append([]string{"unshare", "--mount", "sh", "-ec", withMachineID, o.MachineID}, a.wrapper...)
	}
	if o.Env != nil {
		a.wrapper = append(append(a.wrapper, "env"), o.Env...)
	}

	return startAgent(tb, a, secretFile, more)
}
