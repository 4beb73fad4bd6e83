package platforms

import (
	"archive/zip"
	"bytes"
	"cmp"
	"debug/buildinfo"
	"debug/pe"
	"encoding/json"
	"errors"
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"io/fs"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/serialspan/serialspan/tests/internal/artifacts"
	"github.com/serialspan/serialspan/tests/internal/gosource"
	"github.com/serialspan/serialspan/tests/internal/lab"
)

// TestReleaseForWindows builds and checks the Windows amd64 zip. `make release` builds the other preview platforms
// the same way.
func TestReleaseForWindows(t *testing.T) {
	t.Parallel()
	out, version := filepath.Join(t.TempDir(), "dist"), artifacts.NewestVersion(t)
	if text, err := exec.Command(artifacts.Tool(t), "-root", lab.Root(t), "-out", out, "-only", "windows_amd64").CombinedOutput(); err != nil {
		t.Fatalf("make a release: %v\n%s", err, text)
	}

	archive, err := zip.OpenReader(filepath.Join(out, "serialspan_"+version+"_windows_amd64.zip"))
	if err != nil {
		t.Fatal(err)
	}
	defer archive.Close()
	read := func(name string) []byte {
		data, err := fs.ReadFile(archive, "serialspan-"+version+"/"+name)
		if err != nil {
			t.Fatal(err)
		}
		return data
	}

	program := bytes.NewReader(read("serialspan.exe"))
	if file, err := pe.NewFile(program); err != nil || file.Machine != pe.IMAGE_FILE_MACHINE_AMD64 {
		t.Fatalf("serialspan.exe is not a Windows amd64 executable: %v", err)
	}

	info, err := buildinfo.Read(program)
	if err != nil {
		t.Fatal(err)
	}
	licenses := string(read("licenses.txt"))
	for _, m := range info.Deps {
		if !strings.Contains(licenses, m.Path+"@"+m.Version+"\n") {
			t.Errorf("licenses.txt lacks %s", m.Path)
		}
	}
}

// TestTypesOfOtherSystems type-checks the program and bridge/client for the platforms that the quick gate does not
// build. That takes seconds, while a cold build takes minutes per platform.
func TestTypesOfOtherSystems(t *testing.T) {
	t.Parallel()
	for _, target := range []string{"darwin/arm64", "darwin/amd64", "freebsd/amd64", "windows/arm64", "windows/amd64", "linux/arm64", "linux/arm"} {
		t.Run(target, func(t *testing.T) {
			system, arch, _ := strings.Cut(target, "/")
			list := lab.Go(t, "list", "-deps", "-json=ImportPath,Dir,GoFiles,ImportMap,Module", "./cmd/serialspan", "./bridge/client")
			list.Env, list.Stderr = append(list.Env, "GOOS="+system, "GOARCH="+arch), t.Output()
			out, err := list.Output()
			if err != nil {
				t.Fatalf("go list: %v", err)
			}

			checked := sourceImporter{fset: token.NewFileSet(), packages: map[string]*types.Package{"unsafe": types.Unsafe}}
			for d := json.NewDecoder(bytes.NewReader(out)); d.More(); {
				var p struct {
					gosource.Listed
					ImportMap map[string]string
				}
				if err := d.Decode(&p); err != nil {
					t.Fatal(err)
				}
				if checked.vendored = p.ImportMap; p.ImportPath != "unsafe" {
					checked.check(t, p.Listed, types.SizesFor("gc", arch))
				}
			}
			if checked.packages[gosource.Module+"/cmd/serialspan"] == nil {
				t.Error("the program was not checked")
			}
		})
	}
}

// sourceImporter resolves imports from the packages that have been type-checked so far.
type sourceImporter struct {
	fset     *token.FileSet
	packages map[string]*types.Package
	vendored map[string]string // the current package's ImportMap
}

func (s sourceImporter) Import(path string) (*types.Package, error) {
	if p := s.packages[cmp.Or(s.vendored[path], path)]; p != nil {
		return p, nil
	}
	return nil, errors.New("not checked yet")
}

// check type-checks a package and adds it to the importer. It skips function bodies in the standard library.
func (s sourceImporter) check(t *testing.T, p gosource.Listed, sizes types.Sizes) {
	var files []*ast.File
	for _, name := range p.GoFiles {
		file, err := parser.ParseFile(s.fset, filepath.Join(p.Dir, name), nil, parser.SkipObjectResolution)
		if err != nil {
			t.Fatal(err)
		}
		files = append(files, file)
	}
	config := types.Config{Importer: s, Sizes: sizes, IgnoreFuncBodies: p.Module == nil, Error: func(err error) { t.Error(err) }}
	s.packages[p.ImportPath], _ = config.Check(p.ImportPath, s.fset, files, nil) // config.Error has already reported any errors
}
