package talosext

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"go.yaml.in/yaml/v3"

	"github.com/serialspan/serialspan/tests/internal/artifacts"
)

// Service is the part of an extension's service that says how Talos runs it.
type Service struct {
	Depends []struct {
		Service string
		Time    bool
	}
	Container struct {
		Entrypoint        string
		Args, Environment []string
		Mounts            []struct {
			Source, Destination string
			Options             []string
		}
	}
}

// Extension is the release's system extension, unpacked.
type Extension struct {
	Service
	Dir string
}

// ServiceRoot is the service's root file system, relative to Extension.Dir.
const ServiceRoot = "rootfs/usr/local/lib/containers/serialspan"

// Unpack follows the image's index to its layer, and unpacks that.
func Unpack(tb testing.TB) Extension {
	tb.Helper()
	layout, e := tb.TempDir(), Extension{Dir: tb.TempDir()}
	untar := func(file, dir string) {
		if out, err := exec.Command("tar", "-xf", file, "-C", dir).CombinedOutput(); err != nil {
			tb.Fatalf("unpack %s: %v: %s", file, err, out)
		}
	}

	untar(filepath.Join(artifacts.Release(tb, ""), "serialspan_"+artifacts.NewestVersion(tb)+"_talos.tar"), layout)
	file := filepath.Join(layout, "index.json")
	for range 3 { // follow the layout index, the multi-arch index and the manifest
		var list struct{ Manifests, Layers []struct{ Digest string } }
		text, err := os.ReadFile(file)
		if err := errors.Join(err, json.Unmarshal(text, &list)); err != nil {
			tb.Fatal(err)
		}
		file = filepath.Join(layout, "blobs", strings.Replace(append(list.Manifests, list.Layers...)[0].Digest, ":", "/", 1))
	}
	untar(file, e.Dir)

	text, err := os.ReadFile(filepath.Join(e.Dir, "rootfs/usr/local/etc/containers/serialspan.yaml"))
	if err := errors.Join(err, yaml.Unmarshal(text, &e.Service)); err != nil {
		tb.Fatal(err)
	}
	return e
}

// RootScript returns a shell script that sets up the service's root file system as Talos does: read-only, with the
// spec's mounts. Mount sources other than /dev are relative to node. The script must run in a mount namespace.
func (s Service) RootScript(root, node string) string {
	script := fmt.Sprintf("set -e\nmount --bind %[1]s %[1]s\nmkdir -p %[1]s/proc %[1]s/sys\nmount -t proc proc %[1]s/proc\nmount -t sysfs -o ro sysfs %[1]s/sys\n", root)
	for _, m := range s.Container.Mounts {
		source, target := node+m.Source, root+m.Destination
		if m.Source == "/dev" {
			source = m.Source
		}
		script += fmt.Sprintf("[ -e %[1]s ] || (umask 077; mkdir -p %[1]s)\nmkdir -p $(dirname %[2]s)\nif [ -d %[1]s ]; then mkdir -p %[2]s; else touch %[2]s; fi\nmount -o %[3]s %[1]s %[2]s\n",
			source, target, strings.Join(m.Options, ","))
	}
	return script + "mount -o remount,bind,ro " + root + "\n"
}
