package main

import (
	"archive/tar"
	"archive/zip"
	"bytes"
	"compress/gzip"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"path/filepath"
)

// previewTargets are the systems other than Linux. Each is released as an archive with the program.
var previewTargets = []target{
	{system: "windows", arch: "amd64"}, {system: "windows", arch: "arm64"},
	{system: "darwin", arch: "amd64"}, {system: "darwin", arch: "arm64"},
}

// name returns the system and architecture of a preview, such as windows_amd64.
func (t target) name() string { return t.system + "_" + t.arch }

// archive returns the suffix of the file name of a preview, such as windows_amd64.zip.
func (t target) archive() string {
	if t.system == "windows" {
		return t.name() + ".zip"
	}
	return t.name() + ".tar.gz"
}

// previews builds the programs for Windows and macOS, and packs each.
func (r *release) previews() (programs []program, err error) {
	for _, t := range previewTargets {
		if r.only != "" && r.only != t.name() {
			continue
		}
		p, err := r.build(t)
		if err == nil {
			err = r.packPreview(p)
		}
		if err != nil {
			return nil, fmt.Errorf("build %s: %w", t.archive(), err)
		}
		programs = append(programs, p)
	}
	return programs, nil
}

// packPreview writes the archive of a preview. It contains a directory with the program, the licenses and
// the configuration reference.
func (r *release) packPreview(p program) error {
	var out bytes.Buffer
	name := "serialspan"
	var put func(name string, mode fs.FileMode, data []byte) error
	var finish func() error
	if p.system == "windows" {
		writer := zip.NewWriter(&out)
		name, finish = name+".exe", writer.Close
		put = func(name string, _ fs.FileMode, data []byte) error {
			w, err := writer.CreateHeader(&zip.FileHeader{Name: name, Method: zip.Deflate, Modified: r.date})
			if err == nil {
				_, err = w.Write(data)
			}
			return err
		}
	} else {
		packed := gzip.NewWriter(&out)
		writer := tar.NewWriter(packed)
		finish = func() error { return errors.Join(writer.Close(), packed.Close()) }
		put = func(name string, mode fs.FileMode, data []byte) error {
			return add(writer, name, int64(mode), r.date, data)
		}
	}

	for _, f := range []file{
		{p.path, name, 0o755},
		{r.ownLicenseFile(), "LICENSE.txt", 0o644},
		{r.licensesFile(), "licenses.txt", 0o644},
		{filepath.Join(r.root, "configs/REFERENCE.md"), "REFERENCE.md", 0o644},
	} {
		data, err := os.ReadFile(f.from)
		if err == nil {
			err = put(path.Join("serialspan-"+r.version, f.to), f.mode, data)
		}
		if err != nil {
			return err
		}
	}

	if err := finish(); err != nil {
		return err
	}
	return os.WriteFile(r.path(p.archive()), out.Bytes(), 0o644)
}
