package arch

import (
	"testing"

	"github.com/serialspan/serialspan/tests/internal/manual"
)

// releasedAddresses are the pages and headings that the latest release's files point to. Those files cannot be changed.
var releasedAddresses = []string{
	// Messages of the binary, and the chart's values.
	"configs/REFERENCE.md", "docs/upgrading.md", "docs/cluster.md#remove-a-host", "docs/install.md#uninstall",
	// The Home Assistant app.
	"docs/home-assistant.md", "docs/repairs.md#a-dead-stick", "docs/repairs.md#a-dead-sd-card-without-a-backup", "docs/web-ui.md#repairs",
	// The web UI's publish form.
	"docs/modbus.md#modbus-ascii",
	// Manifests, service files and the packaged configuration reference.
	"docs/containers.md", "docs/kubernetes/applications.md", "docs/kubernetes/talos.md", "docs/performance.md", "docs/zigbee.md",
	"docs/macos.md#install", "docs/windows.md#install", "docs/containers.md#podman",
	// Comments of public packages.
	"configs/profiles/TABLE.md", "docs/migrating-from-ser2net.md", "docs/reference/capture-format.md", "docs/reference/profiles.md",
	"docs/design.md", "docs/troubleshooting.md", "docs/reference/limits.md", "docs/reference/problem-codes.md",
	"docs/reference/older-versions.md", "docs/many-sites.md#approve-each-site",
	// The release notes, and the web UI's "Add a host".
	"docs/upgrading.md#from-0110", "docs/upgrading.md#going-back-to-0110", "docs/many-sites.md#leaves", "docs/install.md",
}

func TestArchManualReleasedAddresses(t *testing.T) {
	pages := manual.Pages(t)
	for _, address := range releasedAddresses {
		if len(brokenLinks(pages, manual.Parse("README.md", "[link]("+address+")"))) > 0 {
			t.Errorf("a release points to %s; keep that page and heading, with a link to the new place", address)
		}
	}
}
