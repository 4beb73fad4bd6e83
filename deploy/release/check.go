package main

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
)

// check tests the full release in o.out. Each kind of file must exist for each architecture, and a second
// build must produce the same bytes. The gate tests only one architecture.
func check(o options) error {
	out := o.out
	sums, err := os.ReadFile(filepath.Join(out, "SHA256SUMS"))
	if err != nil {
		return err
	}

	wanted := []string{
		"_sbom.cdx.json", "_image.tar", "_kubernetes.yaml", ".tgz", "RELEASE_NOTES.md",
		"_talos.tar", "_home-assistant.tar.gz", "_amd64.rpm", "_arm64.rpm", "_armv7.apk",
	}
	for _, arch := range []string{"amd64", "arm64", "armhf"} {
		wanted = append(wanted, "_"+arch+".deb", "_"+arch+".apk", "_linux_"+arch+".tar.gz")
	}
	for _, t := range previewTargets {
		wanted = append(wanted, "_"+t.archive())
	}
	for _, name := range wanted {
		if !strings.Contains(string(sums), name+"\n") {
			return fmt.Errorf("check %s: no file ends in %s; don't publish this release", out, name)
		}
	}

	dir, err := os.MkdirTemp("", "serialspan-release-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	fmt.Println("building again to compare:")
	o.out = filepath.Join(dir, "dist")
	if err := run(o, (*release).make); err != nil {
		return err
	}

	again, err := os.ReadFile(filepath.Join(o.out, "SHA256SUMS"))
	if err != nil {
		return err
	}
	if string(again) != string(sums) {
		return fmt.Errorf("check %s: the same source produced\n%s\nand then\n%s\ndon't publish this release", out, sums, again)
	}
	fmt.Println("the release is complete, and both runs produced identical files")
	return nil
}
