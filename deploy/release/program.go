package main

import (
	"cmp"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"time"
)

// program is the program for one kind of machine.
type program struct {
	target
	path string
	kube string // path of serialspan-kube; empty: it is not built for such machines
}

// all returns the paths of both programs.
func (p program) all() []string {
	if p.kube == "" {
		return []string{p.path}
	}
	return []string{p.path, p.kube}
}

// These flags are those of make build.
const (
	profileFlag = "-pgo=cmd/serialspan/release.pgo" // enables profile-guided optimization
	tagsFlag    = "-tags=nethttpomithttp2"          // omits HTTP/2, which only serialspan-kube uses
)

// build makes the program, static and stripped.
func (r *release) build(t target) (program, error) {
	p := program{target: t, path: filepath.Join(r.work, cmp.Or(t.debian, t.name()), "serialspan")}
	environment := []string{"GOOS=" + cmp.Or(t.system, "linux"), "GOARCH=" + t.arch, "GOARM=" + t.arm}
	const strip = "-s -w" // keep the build ID: macOS requires the LC_UUID that is derived from it
	flags := strip + " -X main.release=" + r.version + " -X main.built=" + r.date.Format(time.RFC3339)
	err := r.command(environment, "build", profileFlag, tagsFlag, "-ldflags", flags, "-o", p.path, "./cmd/serialspan")
	if err != nil || t.arm != "" || t.system != "" {
		return p, err
	}
	p.kube = p.path + "-kube"
	return p, r.command(environment, "-C", "cmd/serialspan-kube", "build", "-ldflags", strip, "-o", p.kube, ".")
}

// texts makes the man pages and the files for shell completion, from the commands of the program.
func (r *release) texts() error {
	pages := filepath.Join(r.work, "man")
	if err := os.Mkdir(pages, 0o755); err != nil {
		return err
	}
	date := []string{fmt.Sprint("SOURCE_DATE_EPOCH=", r.date.Unix())}
	err := r.command(date, "test", profileFlag, tagsFlag, "-vet=off", "-count=1", "-run=^TestManuals$", "./cmd/serialspan", "-args", "-manuals", pages)
	if err != nil {
		return err
	}
	here := filepath.Join(r.work, "here")
	if err := r.command(nil, "build", profileFlag, tagsFlag, "-o", here, "./cmd/serialspan"); err != nil {
		return err
	}
	for _, shell := range []string{"bash", "zsh", "fish"} {
		text, err := exec.Command(here, "completion", shell).Output()
		if err != nil {
			return fmt.Errorf("generate completion for %s: %w", shell, err)
		}
		if err := os.WriteFile(filepath.Join(r.work, "completion."+shell), text, 0o644); err != nil {
			return err
		}
	}
	return nil
}

// command runs go in the repository, with the build flags of the Makefile.
func (r *release) command(environment []string, args ...string) error {
	const flags = "GOFLAGS=-trimpath -buildvcs=false -gcflags=all=-dwarf=false '-toolexec=env GOGC=400'"
	cmd := exec.Command("go", args...)
	cmd.Dir, cmd.Env = r.root, slices.Concat(os.Environ(), []string{"CGO_ENABLED=0", flags}, environment)
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("go %s: %w\n%s", strings.Join(args, " "), err, out)
	}
	return nil
}
