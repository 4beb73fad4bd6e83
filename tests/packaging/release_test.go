package packaging

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"debug/buildinfo"
	"errors"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"runtime/debug"
	"slices"
	"strings"
	"testing"

	"github.com/serialspan/serialspan/tests/internal/artifacts"
	"github.com/serialspan/serialspan/tests/internal/lab"
)

// TestRelease checks that building the release from a copy of the source gives identical files. `make release`
// checks the same for all architectures.
func TestRelease(t *testing.T) {
	t.Parallel()
	first, second := artifacts.Release(t, ""), filepath.Join(t.TempDir(), "dist")
	if out, err := artifacts.ReleaseCommand(t, copySource(t), second, "").CombinedOutput(); err != nil {
		t.Fatalf("make a release: %v\n%s", err, out)
	}

	read := func(dir, name string) string {
		text, err := os.ReadFile(filepath.Join(dir, name))
		if err != nil {
			t.Fatal(err)
		}
		return string(text)
	}
	sums := read(first, "SHA256SUMS")
	if again := read(second, "SHA256SUMS"); sums != again {
		t.Errorf("two builds of the same source have different checksums:\n%s\nand\n%s", sums, again)
	}

	if notes := read(first, "RELEASE_NOTES.md"); strings.Contains(notes, "](docs/") {
		t.Errorf("the notes have links that lead nowhere outside of the repository:\n%s", notes)
	}
	for _, name := range []string{"_" + artifacts.DebianArch() + ".deb", "_" + artifacts.DebianArch() + ".apk", "_" + artifacts.DebianArch() + ".rpm", "_linux_" + artifacts.DebianArch() + ".tar.gz", "_sbom.cdx.json", "_image.tar", "_kubernetes.yaml", ".tgz", "RELEASE_NOTES.md"} {
		if !strings.Contains(sums, name+"\n") {
			t.Errorf("SHA256SUMS has no file ending in %s:\n%s", name, sums)
		}
	}
}

// TestReleaseLicenses checks that the image, the Talos extension and the app include the license and third-party
// notices, and that their binary has the same build settings as `make build`.
func TestReleaseLicenses(t *testing.T) {
	t.Parallel()
	license, err := os.ReadFile("../../LICENSE")
	if err != nil {
		t.Fatal(err)
	}
	const source = "https://github.com/hashicorp/memberlist, or: go mod download github.com/hashicorp/memberlist@v"
	for _, name := range []string{"image.tar", "talos.tar", "home-assistant.tar.gz"} {
		archive, err := os.ReadFile(filepath.Join(artifacts.Release(t, ""), "serialspan_"+artifacts.NewestVersion(t)+"_"+name))
		if err != nil {
			t.Fatal(err)
		}
		files := filesBesideProgram(archive)
		checkBuildSettings(t, files["serialspan"])
		if !bytes.Equal(files["LICENSE"], license) {
			t.Errorf("%s lacks LICENSE", name)
		}
		if !bytes.Contains(files["licenses.txt"], []byte(source)) {
			t.Errorf("licenses.txt in %s does not say where the source of memberlist is", name)
		}
	}
}

// filesBesideProgram searches nested tar archives for the one with the program, and returns its files by their base names.
func filesBesideProgram(archive []byte) map[string][]byte {
	var packed io.Reader = bytes.NewReader(archive)
	if unpacked, err := gzip.NewReader(bytes.NewReader(archive)); err == nil {
		packed = unpacked
	}

	files := map[string][]byte{}
	for reader := tar.NewReader(packed); ; {
		header, err := reader.Next()
		if err != nil { // the end, or not an archive
			break
		}
		if header.Typeflag == tar.TypeReg {
			files[filepath.Base(header.Name)], _ = io.ReadAll(reader)
		}
	}

	if files["serialspan"] != nil {
		return files
	}
	for _, data := range files {
		if found := filesBesideProgram(data); found != nil {
			return found
		}
	}
	return nil
}

// TestBuildIsReproducible builds in two folders and compares. The second build has an empty
// build cache, so it compiles everything again.
func TestBuildIsReproducible(t *testing.T) {
	t.Parallel()
	var programs [][]byte
	for _, env := range [][]string{nil, {"GOCACHE=" + t.TempDir()}} {
		tree := copySource(t)
		cmd := exec.CommandContext(t.Context(), "make", "-C", tree, "build", "VERSION=1.2.3", "BUILT=2026-01-01T00:00:00Z")
		cmd.Env = append(os.Environ(), env...)
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Fatalf("make build: %v\n%s", err, out)
		}
		program, err := os.ReadFile(filepath.Join(tree, "bin", "serialspan"))
		if err != nil {
			t.Fatal(err)
		}
		programs = append(programs, program)
		checkBuildSettings(t, program)
		// The linker derives LC_UUID from the build ID, and macOS refuses a program without one.
		if id, err := lab.Go(t, "tool", "buildid", filepath.Join(tree, "bin", "serialspan")).Output(); err != nil || len(bytes.TrimSpace(id)) == 0 {
			t.Errorf("the program has no build ID: %v", err)
		}
	}

	if !bytes.Equal(programs[0], programs[1]) {
		t.Error("two builds of the same source differ")
	}
}

// checkBuildSettings checks that a program that ships is static, has profile-guided optimization, and has the
// flags that let make build and make release share compiled packages.
func checkBuildSettings(t *testing.T, program []byte) {
	t.Helper()
	info, err := buildinfo.Read(bytes.NewReader(program))
	if err != nil {
		t.Fatalf("read the program's build settings: %v", err)
	}

	for _, want := range []debug.BuildSetting{
		{Key: "CGO_ENABLED", Value: "0"},
		{Key: "-pgo", Value: "release.pgo"},
		{Key: "-tags", Value: "nethttpomithttp2"},
		{Key: "-trimpath", Value: "true"},
		{Key: "-gcflags", Value: "all=-dwarf=false"},
	} {
		if !slices.Contains(info.Settings, want) {
			t.Errorf("the program's build settings are %v, want %v among them", info.Settings, want)
		}
	}
}

// copySource copies the repository's files into a new folder, whose name has a space.
func copySource(t *testing.T) string {
	t.Helper()
	root, copied := lab.Root(t), filepath.Join(t.TempDir(), "a copy")
	names, err := exec.Command("git", "-C", root, "ls-files", "-z", "--cached", "--others", "--exclude-standard").Output()
	if err != nil {
		t.Fatalf("list the repository's files: %v", err)
	}
	for name := range strings.SplitSeq(strings.TrimSuffix(string(names), "\x00"), "\x00") {
		data, err := os.ReadFile(filepath.Join(root, name))
		if err != nil {
			continue // deleted, and not yet committed
		}
		path := filepath.Join(copied, name)
		if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o755), os.WriteFile(path, data, 0o600)); err != nil {
			t.Fatal(err)
		}
	}
	return copied
}
