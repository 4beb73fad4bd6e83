package homeassistant

import (
	_ "embed"
	"path/filepath"
	"testing"

	"github.com/serialspan/serialspan/tests/internal/lab"
	"github.com/serialspan/serialspan/tests/internal/recipe"
)

// The first line of each lock file has the command that generates it.
var (
	//go:embed testdata/tools.txt
	toolPackages string
	//go:embed testdata/octoprint.txt
	octoPrintPackages string
)

// The tools have their own environments, because Home Assistant pins older releases of some of them. OctoPrint needs
// an older Python, and a zeroconf that is too old for aioesphomeapi.
var (
	toolEnvironment      = environment{name: "python-tools", packages: toolPackages}
	octoPrintEnvironment = environment{name: "octoprint", python: "3.13.16", packages: octoPrintPackages}
)

// program returns the path of one of the environment's programs.
func (e environment) program(t *testing.T, name string) string {
	t.Helper()
	lab.NeedRoot(t) // spares the installation if the test cannot run
	return filepath.Join(filepath.Dir(e.installed(t)), name)
}

// newToolHosts returns two hosts with no route out of the lab. Their agents are not started yet.
func newToolHosts(t *testing.T) (shed, server *recipe.Host) {
	r := recipe.WithoutPage(t, lab.NewNetwork(t, "shed", "server"))
	r.Secret = lab.NewSecret(t)
	return r.NewHost("shed"), r.NewHost("server")
}

// isolatedHost returns a host with no route out of the lab, for a control that needs no second host.
func isolatedHost(t *testing.T) *lab.Host { return lab.NewNetwork(t, "desk").Host("desk") }
