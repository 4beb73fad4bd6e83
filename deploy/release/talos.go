package main

import (
	"archive/tar"
	"bytes"
	"errors"
	"os"

	v1 "github.com/google/go-containerregistry/pkg/v1"
)

// extensionFor builds the Talos system extension for one architecture. It is an image with a manifest and
// the files that Talos adds to its root file system.
func (r *release) extensionFor(p program) (v1.Image, error) {
	manifest, err1 := r.deployed("talos/manifest.yaml")
	service, err2 := r.deployed("talos/service.yaml")
	agent, err3 := os.ReadFile(p.path)
	licenses, err4 := os.ReadFile(r.licensesFile())
	license, err5 := os.ReadFile(r.ownLicenseFile())
	if err := errors.Join(err1, err2, err3, err4, err5); err != nil {
		return nil, err
	}

	const local = "rootfs/usr/local/"
	var files bytes.Buffer
	writer := tar.NewWriter(&files)
	var err error
	dirs := []string{
		"rootfs/", "rootfs/usr/", local, local + "etc/", local + "etc/containers/",
		local + "lib/", local + "lib/containers/", local + "lib/containers/serialspan/",
	}
	for _, dir := range dirs {
		err = errors.Join(err, writer.WriteHeader(&tar.Header{Name: dir, Mode: 0o755, ModTime: r.date}))
	}
	err = errors.Join(err,
		add(writer, "manifest.yaml", 0o644, r.date, bytes.Replace(manifest, []byte("VERSION # make release writes it"), []byte(r.version), 1)),
		add(writer, local+"etc/containers/serialspan.yaml", 0o644, r.date, service),
		add(writer, local+"lib/containers/serialspan/serialspan", 0o755, r.date, agent),
		add(writer, local+"lib/containers/serialspan/LICENSE", 0o644, r.date, license),
		add(writer, local+"lib/containers/serialspan/licenses.txt", 0o644, r.date, licenses),
		writer.Close())
	if err != nil {
		return nil, err
	}

	return r.imageOf(p, files.Bytes(), v1.Config{})
}
