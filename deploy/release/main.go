// Command release builds the files of a release: Debian packages, a container image, a Helm chart, tarballs,
// release notes, a list of all modules, and checksums. It takes version and date from the newest release in
// CHANGELOG.md. The same source and the same version of Go always produce the same bytes.
//
// It is a module of its own, so that the program doesn't depend on its libraries.
package main

import (
	"crypto/sha256"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"
)

// target is a kind of machine: the names that Go and Debian have for it.
type target struct {
	arch, arm string // GOARCH, GOARM
	debian    string
}

var targets = []target{
	{arch: "amd64", debian: "amd64"},
	{arch: "arm64", debian: "arm64"},
	{arch: "arm", arm: "6", debian: "armhf"}, // also a Raspberry Pi Zero
}

// release is one version being made.
type release struct {
	root    string // of the repository
	out     string // folder for the finished files
	work    string // temporary folder
	version string
	date    time.Time // of every file
	notes   string
}

func main() {
	root := flag.String("root", "../..", "`folder` of the repository")
	out := flag.String("out", "../../dist", "`folder` for the files; it must not exist yet")
	version := flag.String("version", "", "`version` of the release (default: the newest in CHANGELOG.md)")
	only := flag.String("only", "", "build only for this `architecture`, with Debian's name")
	flag.Parse()
	err := run(*root, *out, *version, *only)
	if err == nil && *only == "" {
		err = check(*root, *out, *version)
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "release:", err)
		os.Exit(1)
	}
}

func run(root, out, version, only string) error {
	r := release{}
	var err error
	if r.root, err = filepath.Abs(root); err != nil {
		return err
	}
	if r.out, err = filepath.Abs(out); err != nil {
		return err
	}
	if err := r.readNotes(); err != nil {
		return err
	}
	if version != "" {
		r.version = version
	}
	if r.work, err = os.MkdirTemp("", "serialspan-release-"); err != nil {
		return err
	}
	defer os.RemoveAll(r.work)
	if err := os.Mkdir(r.out, 0o755); err != nil {
		return err
	}
	if err := r.texts(); err != nil {
		return err
	}
	if err := r.licenses(); err != nil {
		return err
	}
	var programs []program
	for _, t := range targets {
		if only != "" && t.debian != only {
			continue
		}
		p, err := r.build(t)
		if err != nil {
			return err
		}
		programs = append(programs, p)
		if err := r.debian(p); err != nil {
			return fmt.Errorf("make package for %s: %w", t.debian, err)
		}
		if err := r.tarball(p); err != nil {
			return fmt.Errorf("make tarball for %s: %w", t.debian, err)
		}
	}
	if err := r.image(programs); err != nil {
		return fmt.Errorf("make image: %w", err)
	}
	if err := r.chart(); err != nil {
		return fmt.Errorf("pack chart: %w", err)
	}
	if err := r.parts(programs); err != nil {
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
