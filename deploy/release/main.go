// Command release builds the files of a release: packages, archives, a container image, a Helm chart, an extension
// of Talos, an app of Home Assistant, release notes, a list of all modules, and checksums. It takes version and date
// from the newest release in CHANGELOG.md. The same source and the same version of Go always produce the same bytes.
// With -push it uploads the images and the chart of a finished release.
//
// It is a module of its own, so that the program doesn't depend on its libraries.
package main

import (
	"cmp"
	"context"
	"crypto/sha256"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"
)

// target is a kind of machine: the names that Go and Debian have for it.
type target struct {
	system    string // GOOS; empty: Linux
	arch, arm string // GOARCH, GOARM
	debian    string
}

var targets = []target{
	{arch: "amd64", debian: "amd64"},
	{arch: "arm64", debian: "arm64"},
	{arch: "arm", arm: "6", debian: "armhf"}, // also a Raspberry Pi Zero
}

// options are the flags.
type options struct {
	root       string // of the repository
	out        string // folder for the finished files
	version    string
	only       string // architecture; empty: all
	repository string // OWNER/NAME on GitHub
	registry   string // HOST[:PORT][/OWNER]
	tag        string // of git; empty: none
}

// release is one version being made.
type release struct {
	options
	plain bool      // the registry speaks plain HTTP
	work  string    // temporary folder
	date  time.Time // of every file
	notes string
}

func main() {
	var o options
	flag.StringVar(&o.root, "root", "../..", "repository `directory`")
	flag.StringVar(&o.out, "out", "../../dist", "output `directory`; it must not exist yet")
	flag.StringVar(&o.version, "version", "", "`version` of the release (default: the newest in CHANGELOG.md)")
	flag.StringVar(&o.only, "only", "", "build only for this `architecture`, as named by Debian; or for another system, such as windows_amd64")
	flag.StringVar(&o.repository, "repository", "", "`OWNER/NAME` on GitHub (default: serialspan/serialspan)")
	flag.StringVar(&o.registry, "registry", "", "`HOST[:PORT][/OWNER]` for images and chart (default: ghcr.io and the repository's owner)")
	flag.StringVar(&o.tag, "tag", "", "fail unless this git `tag` matches the version")
	push := flag.Bool("push", false, "upload the images and the chart of the release in -out")
	flag.Parse()
	var err error
	if *push {
		err = run(o, func(r *release) error { return r.push(context.Background()) })
	} else if err = run(o, (*release).make); err == nil && o.only == "" {
		err = check(o)
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "release:", err)
		os.Exit(1)
	}
}

// run completes the options, and does a job on the release that they describe.
func run(o options, job func(*release) error) error {
	r := release{options: o}
	r.repository = cmp.Or(o.repository, "serialspan/serialspan")
	owner, _, _ := strings.Cut(strings.ToLower(r.repository), "/")
	r.registry, r.plain = strings.CutPrefix(strings.TrimPrefix(cmp.Or(o.registry, "ghcr.io/"+owner), "https://"), "http://")
	r.registry = strings.TrimSuffix(r.registry, "/")
	var err error
	if r.root, err = filepath.Abs(o.root); err != nil {
		return err
	}
	if r.out, err = filepath.Abs(o.out); err != nil {
		return err
	}
	if err := r.readNotes(); err != nil {
		return err
	}
	r.version = cmp.Or(o.version, r.version)
	if o.tag != "" && o.tag != "v"+r.version {
		return fmt.Errorf("tag %s: the newest release in CHANGELOG.md is %s; change that file, or tag v%[2]s", o.tag, r.version)
	}
	if _, err := r.imageTag("serialspan"); err != nil {
		return err
	}
	if r.work, err = os.MkdirTemp("", "serialspan-release-"); err != nil {
		return err
	}
	defer os.RemoveAll(r.work)
	return job(&r)
}

func (r *release) homepage() string { return "https://github.com/" + r.repository }

// make writes all files of the release.
func (r *release) make() error {
	if err := r.checkGo(); err != nil {
		return err
	}
	if err := os.Mkdir(r.out, 0o755); err != nil {
		return err
	}
	if err := r.licenses(); err != nil {
		return err
	}
	previews, err := r.previews()
	if err != nil {
		return err
	}
	if r.only != "" && len(previews) > 0 {
		return r.checksums()
	}
	if err := r.texts(); err != nil {
		return err
	}
	var programs []program
	for _, t := range targets {
		if r.only != "" && t.debian != r.only {
			continue
		}
		p, err := r.build(t)
		if err != nil {
			return err
		}
		programs = append(programs, p)
		if err := r.packages(p); err != nil {
			return fmt.Errorf("build packages for %s: %w", t.debian, err)
		}
		if err := r.tarball(p); err != nil {
			return fmt.Errorf("build tarball for %s: %w", t.debian, err)
		}
	}
	if err := r.image(r.imageName(), "image.tar", programs, r.imageFor); err != nil {
		return fmt.Errorf("build image: %w", err)
	}
	// Talos and Home Assistant have no 32-bit ARM.
	if wide := slices.DeleteFunc(slices.Clone(programs), func(p program) bool { return p.arm != "" }); len(wide) > 0 {
		if err := r.image(r.imageName()+"-talos", "talos.tar", wide, r.extensionFor); err != nil {
			return fmt.Errorf("build Talos extension: %w", err)
		}
		if err := r.app(wide); err != nil {
			return fmt.Errorf("build Home Assistant app: %w", err)
		}
	}
	if err := r.chart(); err != nil {
		return fmt.Errorf("pack chart: %w", err)
	}
	if err := r.parts(slices.Concat(programs, previews)); err != nil {
		return fmt.Errorf("list the parts: %w", err)
	}
	if err := os.WriteFile(filepath.Join(r.out, "RELEASE_NOTES.md"), []byte(r.notes), 0o644); err != nil {
		return err
	}
	return r.checksums()
}

// path returns the path of a finished file: serialspan_1.2.3_NAME.
func (r *release) path(name string) string {
	return filepath.Join(r.out, "serialspan_"+r.version+"_"+name)
}

// checksums writes SHA256SUMS for "sha256sum -c", and prints the names and sizes of all files.
func (r *release) checksums() error {
	made, err := os.ReadDir(r.out)
	if err != nil {
		return err
	}
	var sums strings.Builder
	for _, file := range made {
		data, err := os.ReadFile(filepath.Join(r.out, file.Name()))
		if err != nil {
			return err
		}
		fmt.Fprintf(&sums, "%x  %s\n", sha256.Sum256(data), file.Name())
		fmt.Printf("%6.1f MB  %s\n", float64(len(data))/1e6, file.Name())
	}
	return os.WriteFile(filepath.Join(r.out, "SHA256SUMS"), []byte(sums.String()), 0o644)
}
