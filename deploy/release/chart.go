package main

import (
	"archive/tar"
	"bytes"
	"cmp"
	"compress/gzip"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strings"
)

// chartVersion finds the two versions of a chart: its own, and that of the image.
var chartVersion = regexp.MustCompile(`(?m)^(version|appVersion): .*$`)

// deployed returns a file of deploy/, with this release's image and the chart's version.
func (r *release) deployed(name string) ([]byte, error) {
	data, err := os.ReadFile(filepath.Join(r.root, "deploy", name))
	if filepath.Base(name) == "Chart.yaml" {
		data = chartVersion.ReplaceAll(data, []byte("$1: "+r.version))
	}
	return bytes.ReplaceAll(data, []byte(upstreamImage), []byte(r.imageName())), err
}

// chart writes the Helm chart, and the manifest that is made from it.
func (r *release) chart() error {
	manifest, err := r.deployed("kubernetes/serialspan.yaml")
	if err != nil {
		return err
	}
	if err := os.WriteFile(r.path("kubernetes.yaml"), manifest, 0o644); err != nil {
		return err
	}
	var packed bytes.Buffer
	if err := r.packChart(&packed); err != nil {
		return err
	}
	return os.WriteFile(filepath.Join(r.out, "serialspan-"+r.version+".tgz"), packed.Bytes(), 0o644) // Helm wants this name
}

// packChart packs the Helm chart, as "helm package" does.
func (r *release) packChart(out io.Writer) error {
	packed := gzip.NewWriter(out)
	writer := tar.NewWriter(packed)
	top := filepath.Join(r.root, "deploy", "helm")
	err := filepath.WalkDir(filepath.Join(top, "serialspan"), func(path string, entry fs.DirEntry, err error) error {
		if err != nil || entry.IsDir() {
			return err
		}
		name := strings.TrimPrefix(path, top+"/")
		data, err := r.deployed("helm/" + name)
		if err != nil {
			return err
		}
		return add(writer, name, 0o644, r.date, data)
	})
	return cmp.Or(err, writer.Close(), packed.Close())
}
