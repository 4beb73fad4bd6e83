package agent_test

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/serialspan/serialspan/configs"
	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/mesh/meshtest"
	"github.com/serialspan/serialspan/registry"
)

func (h *fleetHost) registryFile() string { return filepath.Join(h.dir, "registry.json") }

// With all sites off, a restarted hub must list their devices as away, except those of a removed site.
func TestHubKeepsTheRegistry(t *testing.T) {
	inHubFleet(t, func(t *testing.T, f *fleet, hub *fleetHost) {
		sites := f.addSites(2, hostSpec{nat: meshtest.Symmetric})
		time.Sleep(30 * time.Second)
		beforeRemoval, err := os.ReadFile(hub.registryFile())
		if err != nil {
			t.Fatalf("the running hub has not stored its new sites: %v", err)
		}
		if _, err := os.Stat(sites[0].registryFile()); !errors.Is(err, fs.ErrNotExist) {
			t.Errorf("registry.json on a site: got %v, want no such file", err)
		}

		sites[0].cutPower()
		sites[1].cutPower()
		if _, err := hub.RemoveNode(t.Context(), sites[1].name); err != nil {
			t.Fatal(err)
		}
		hub.shutDown()
		if err := os.WriteFile(hub.registryFile(), beforeRemoval, 0o600); err != nil { // as after a power cut
			t.Fatal(err)
		}

		hub.powerOn()
		if got := hub.Devices(); len(got) != 1 || got[0].Name != sites[0].device || got[0].State != registry.StateAway {
			t.Errorf("the hub lists %+v, want only %s, as away", got, sites[0].device)
		}
		sites[0].powerOn()
		f.await(time.Minute, "the device", askDevices(hub.openDevices(sites[0])...))
	})
}

// A hub writes a change of a device within about ten minutes, and nothing while no device changes.
func TestHubWritesTheRegistryRarely(t *testing.T) {
	inHubFleet(t, func(t *testing.T, f *fleet, hub *fleetHost) {
		site := f.addSite(hostSpec{nat: meshtest.Symmetric})
		time.Sleep(30 * time.Second)
		wantWrite := func(within time.Duration, what string, want bool) {
			t.Helper()
			longAgo := time.Unix(1, 0)
			if err := os.Chtimes(hub.registryFile(), longAgo, longAgo); err != nil {
				t.Fatal(err)
			}
			time.Sleep(within)
			info, err := os.Stat(hub.registryFile())
			if err != nil {
				t.Fatal(err)
			}
			if got := !info.ModTime().Equal(longAgo); got != want {
				t.Errorf("%s: the file was written: got %v, want %v", what, got, want)
			}
		}

		hub.openDevices(site)
		wantWrite(9*time.Minute, "soon after an open", false)
		wantWrite(2*time.Minute, "ten minutes after the start", true)
		wantWrite(11*time.Minute, "while nothing changes", false)
	})
}

// The file must have a new device, and lack a removed one, soon after the change. The power may fail at any time.
func TestHubStoresChangedNames(t *testing.T) {
	inHubFleet(t, func(t *testing.T, f *fleet, hub *fleetHost) {
		site := f.addSite(leafSite)
		time.Sleep(30 * time.Second)
		site.device = "fresh"
		site.ReloadNow()
		f.await(5*time.Second, "the new name", hub.resolves("fresh"))
		time.Sleep(11 * time.Second)

		stored, err := os.ReadFile(hub.registryFile())
		if err != nil {
			t.Fatal(err)
		}
		site.cutPower()
		hub.cutPower()
		if err := os.WriteFile(hub.registryFile(), stored, 0o600); err != nil { // cutPower still saves the state
			t.Fatal(err)
		}
		hub.powerOn()
		if got := hub.Devices(); len(got) != 1 || got[0].Name != "fresh" {
			t.Errorf("the hub lists %+v, want only fresh", got)
		}
	})
}

// forgetfulSite returns a site that has a provisioned identity, and a function that boots it with one device and an empty
// state directory.
func (f *fleet) forgetfulSite(hub *fleetHost) (site *fleetHost, boot func(device string)) {
	file := filepath.Join(f.t.TempDir(), "identity")
	id, _ := identity.Generate()
	if err := os.WriteFile(file, []byte(id.Text()), 0o600); err != nil {
		f.t.Fatal(err)
	}
	site = f.addSite(hostSpec{nat: meshtest.Symmetric, configure: func(c *configs.Config) { c.Node.IdentityFile = file }})
	time.Sleep(30 * time.Second)
	return site, func(device string) {
		site.device, site.dir = device, f.t.TempDir()
		site.powerOn()
		f.await(time.Minute, "the hub to list only "+device, func() bool {
			listed := hub.Devices()
			return len(listed) == 1 && listed[0].Name == device && listed[0].State == registry.StateAvailable
		})
		time.Sleep(15 * time.Second)
	}
}

// The hub loses power after it has stored a site's new device, but before it has stored the site's new record.
func TestStoredRegistryHidesNoDeviceOfAForgetfulSite(t *testing.T) {
	inHubFleet(t, func(t *testing.T, f *fleet, hub *fleetHost) {
		site, boot := f.forgetfulSite(hub)
		membersFile := filepath.Join(hub.dir, "members")
		early, err := os.ReadFile(membersFile)
		if err != nil {
			t.Fatal(err)
		}
		for _, device := range []string{"second", "third", "fourth"} {
			site.shutDown()
			boot(device)
		}

		site.cutPower()
		hub.cutPower()
		if err := os.WriteFile(membersFile, early, 0o600); err != nil { // cutPower still saves the state
			t.Fatal(err)
		}
		hub.powerOn()
		boot("fresh")
	})
}

func TestStoredRegistryHidesNoDeviceOfADormantSite(t *testing.T) {
	inHubFleet(t, func(t *testing.T, f *fleet, hub *fleetHost) {
		site, boot := f.forgetfulSite(hub)
		for _, device := range []string{"second", "third"} {
			site.shutDown()
			boot(device)
		}

		site.cutPower()
		hub.shutDown()
		if err := os.Rename(filepath.Join(hub.dir, "members"), filepath.Join(hub.dir, "dormant")); err != nil { // as after a week
			t.Fatal(err)
		}
		hub.powerOn()
		if got := hub.Devices(); len(got) != 1 || got[0].Name != "third" {
			t.Errorf("while the site is off, the hub lists %+v, want its last device", got)
		}
		boot("fresh")
	})
}
