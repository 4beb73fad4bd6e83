package main

import (
	"errors"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
)

// licenses writes the licenses of all modules that the programs are made of, which want to
// be handed out with them. Modules with the same text share it.
func (r *release) licenses() error {
	modules := map[string][]string{} // by text
	for _, program := range [][2]string{{"cmd/serialspan", "linux"}, {"cmd/serialspan", "windows"}, {"cmd/serialspan", "darwin"}, {"cmd/serialspan-kube", "linux"}} {
		found, err := r.modules(program[0], program[1])
		if err != nil {
			return err
		}
		for name, dir := range found {
			text, err := licenseIn(dir)
			if err != nil {
				return fmt.Errorf("license of %s: %w", name, err)
			}
			if !slices.Contains(modules[text], name) {
				modules[text] = append(modules[text], name)
			}
		}
	}
	var parts []string
	for text, names := range modules {
		slices.Sort(names)
		parts = append(parts, strings.Join(names, "\n")+"\n\n"+sourceNotice(names, text)+text)
	}
	slices.Sort(parts)
	const head = "SerialSpan is built with these modules. Go's standard library has the license of golang.org/x/sys.\n"
	rule := "\n" + strings.Repeat("-", 80) + "\n\n"
	return os.WriteFile(r.licensesFile(), []byte(head+rule+strings.Join(parts, rule)), 0o644)
}

// sourceNotice says where the source of modules is, if their license is the MPL, whose section 3.2 requires that.
func sourceNotice(modules []string, license string) string {
	if !strings.Contains(license, "Mozilla Public License") {
		return ""
	}
	notice := "These modules are used unmodified. Their source code is available under the license below:\n"
	for _, module := range modules {
		path, _, _ := strings.Cut(module, "@")
		repository := majorVersion.ReplaceAllString(path, "")
		notice += fmt.Sprintf("  https://%s, or: go mod download %s\n", repository, module)
	}
	return notice + "\n"
}

// majorVersion matches the end of a module's path that is not part of its repository's address.
var majorVersion = regexp.MustCompile(`/v\d+$`)

func (r *release) licensesFile() string { return filepath.Join(r.work, "licenses.txt") }

// ownLicenseFile returns the path of SerialSpan's license.
func (r *release) ownLicenseFile() string { return filepath.Join(r.root, "LICENSE") }

// modules returns the folders of the modules of others in a program for a system, by their names.
func (r *release) modules(program, system string) (map[string]string, error) {
	list := exec.Command("go", "list", "-deps", "-f", `{{with .Module}}{{if and .Version (not .Replace)}}{{.Path}}@{{.Version}} {{.Dir}}{{end}}{{end}}`, ".")
	list.Dir = filepath.Join(r.root, program)
	list.Env = append(os.Environ(), "CGO_ENABLED=0", "GOOS="+system)
	out, err := list.Output()
	if err != nil {
		return nil, fmt.Errorf("list the modules of %s: %w", program, err)
	}
	found := map[string]string{}
	for line := range strings.Lines(string(out)) {
		if name, dir, ok := strings.Cut(strings.TrimSpace(line), " "); ok {
			found[name] = dir
		}
	}
	return found, nil
}

// licenseIn returns the texts of a module's licenses and notices.
func licenseIn(dir string) (string, error) {
	var names []string
	for _, pattern := range []string{"LICEN[CS]E*", "COPYING*", "NOTICE*"} {
		found, err := filepath.Glob(filepath.Join(dir, pattern))
		if err != nil {
			return "", err
		}
		names = append(names, found...)
	}
	if len(names) == 0 {
		return "", errors.New("there is none in " + dir)
	}
	texts := map[string]bool{}
	for _, name := range names {
		text, err := os.ReadFile(name)
		if err != nil {
			return "", err
		}
		texts[strings.TrimSpace(string(text))+"\n"] = true
	}
	return strings.Join(slices.Sorted(maps.Keys(texts)), "\n"), nil
}
