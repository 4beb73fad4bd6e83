package main

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/goreleaser/nfpm/v2"
	"github.com/goreleaser/nfpm/v2/apk"
	"github.com/goreleaser/nfpm/v2/deb"
	"github.com/goreleaser/nfpm/v2/files"
	"github.com/goreleaser/nfpm/v2/rpm"
)

// file describes a file to include in a package or tarball.
type file struct {
	from, to string
	mode     os.FileMode
}

// files returns the files of a package for systemd, without the program.
func (r *release) files() ([]file, error) {
	repository := func(name string) string { return filepath.Join(r.root, name) }
	all := []file{
		{repository("deploy/systemd/serialspan.service"), "/usr/lib/systemd/system/serialspan.service", 0o644},
		{repository("deploy/systemd/sysusers.conf"), "/usr/lib/sysusers.d/serialspan.conf", 0o644},
		{repository("deploy/udev/70-serialspan.rules"), "/usr/lib/udev/rules.d/70-serialspan.rules", 0o644},
		{filepath.Join(r.work, "completion.bash"), "/usr/share/bash-completion/completions/serialspan", 0o644},
		{filepath.Join(r.work, "completion.zsh"), "/usr/share/zsh/vendor-completions/_serialspan", 0o644},
		{filepath.Join(r.work, "completion.fish"), "/usr/share/fish/vendor_completions.d/serialspan.fish", 0o644},
		{r.ownLicenseFile(), "/usr/share/doc/serialspan/copyright", 0o644},
		{r.licensesFile(), "/usr/share/doc/serialspan/licenses.txt", 0o644},
		{repository("configs/REFERENCE.md"), "/usr/share/doc/serialspan/REFERENCE.md", 0o644},
		{repository("configs/serialspan.schema.json"), "/usr/share/serialspan/serialspan.schema.json", 0o644},
	}

	for _, folder := range []file{
		{from: filepath.Join(r.work, "man"), to: "/usr/share/man/man1"},
		{from: repository("configs/examples"), to: "/usr/share/doc/serialspan/examples"},
	} {
		found, err := os.ReadDir(folder.from)
		if err != nil {
			return nil, err
		}
		for _, f := range found {
			all = append(all, file{filepath.Join(folder.from, f.Name()), filepath.Join(folder.to, f.Name()), 0o644})
		}
	}
	return all, nil
}

// packages builds the packages for Debian, Alpine and Fedora.
func (r *release) packages(p program) error {
	for format, packager := range map[string]nfpm.Packager{"deb": deb.Default, "apk": apk.Default, "rpm": rpm.DefaultRPM} {
		if format == "rpm" && p.arm != "" {
			continue // Fedora has no 32-bit ARM
		}
		info, err := r.description(p, format)
		if err != nil {
			return err
		}
		if err := r.pack(packager, info, p.debian+"."+format); err != nil {
			return err
		}
	}

	if p.arm == "" {
		return nil
	}
	// Alpine has two 32-bit ARM architectures, armhf and armv7, and apk refuses a package for the wrong
	// one. The same binary runs on both, so it is packaged a second time.
	info, err := r.description(p, "apk")
	if err != nil {
		return err
	}
	info.APK.Arch = "armv7"
	return r.pack(apk.Default, info, "armv7.apk")
}

func (r *release) pack(packager nfpm.Packager, info *nfpm.Info, ending string) error {
	var made bytes.Buffer
	if err := packager.Package(info, &made); err != nil {
		return fmt.Errorf("%s: %w", ending, err)
	}
	return os.WriteFile(r.path(ending), made.Bytes(), 0o644)
}

// description returns nfpm's description of the package in a format.
func (r *release) description(p program, format string) (*nfpm.Info, error) {
	all, err := r.files()
	if err != nil {
		return nil, err
	}

	deploy := func(name string) string { return filepath.Join(r.root, "deploy", name) }
	info := &nfpm.Info{
		Name: "serialspan", Version: r.version, Arch: p.arch + p.arm, Platform: "linux", MTime: r.date,
		Section: "net", Priority: "optional",
		Maintainer: "SerialSpan <serialspan@users.noreply.github.com>",
		Homepage:   r.homepage(),
		License:    "Apache-2.0",
		Description: "serial devices of other hosts, by name\n" +
			"Each host runs the same agent. It publishes the serial devices that are plugged\n" +
			"in, such as Z-Wave and Zigbee sticks, and attaches those of other hosts.",
		DisableGlobbing: true,
	}

	// Versions of systemd before 246 don't keep the PTYs of applications open during a restart.
	switch format {
	case "deb":
		info.Depends = []string{"systemd (>= 246)"}
		info.Scripts = nfpm.Scripts{PostInstall: deploy("debian/postinst"), PreRemove: deploy("debian/prerm"), PostRemove: deploy("debian/postrm")}
		info.Deb = nfpm.Deb{Arch: p.debian}
	case "rpm":
		info.Depends = []string{"systemd >= 246"}
		info.Scripts = nfpm.Scripts{PostInstall: deploy("rpm/post"), PreRemove: deploy("rpm/preun"), PostRemove: deploy("rpm/postun")}
		info.RPM.BuildHost = "serialspan" // the default is this host's name
	case "apk":
		info.Release = "0"
		info.Description, _, _ = strings.Cut(info.Description, "\n") // apk allows only one line

		// nfpm uses the modification times of the script files, so copy them and set the release date.
		for name, script := range map[string]*string{
			"pre-install": &info.Scripts.PreInstall, "post-install": &info.Scripts.PostInstall,
			"post-upgrade": &info.APK.Scripts.PostUpgrade, "pre-deinstall": &info.Scripts.PreRemove,
		} {
			*script = filepath.Join(r.work, name)
			text, err := r.deployed("alpine/" + name)
			if err := errors.Join(err, os.WriteFile(*script, text, 0o755), os.Chtimes(*script, r.date, r.date)); err != nil {
				return nil, err
			}
		}

		all = slices.DeleteFunc(all, func(f file) bool {
			return strings.HasPrefix(f.to, "/usr/lib/systemd/") || strings.HasPrefix(f.to, "/usr/lib/sysusers.d/")
		})
		all = append(all,
			file{deploy("alpine/serialspan.initd"), "/etc/init.d/serialspan", 0o755},
			file{deploy("alpine/serialspan-keeper.initd"), "/etc/init.d/serialspan-keeper", 0o755},
			file{deploy("alpine/logrotate"), "/etc/logrotate.d/serialspan", 0o644})
	}

	info.Contents = files.Contents{{Destination: "/etc/serialspan", Type: files.TypeDir}}
	for _, f := range append(all, file{p.path, "/usr/bin/serialspan", 0o755}) {
		if format != "deb" {
			f.to = strings.Replace(f.to, "/zsh/vendor-completions/", "/zsh/site-functions/", 1)
		}
		info.Contents = append(info.Contents, &files.Content{Source: f.from, Destination: f.to, FileInfo: &files.ContentFileInfo{Mode: f.mode, MTime: r.date}})
	}
	return nfpm.WithDefaults(info), nil
}
