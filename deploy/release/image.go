package main

import (
	"archive/tar"
	"bytes"
	"cmp"
	"compress/gzip"
	"encoding/json"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"time"

	"github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/empty"
	"github.com/google/go-containerregistry/pkg/v1/layout"
	"github.com/google/go-containerregistry/pkg/v1/mutate"
	"github.com/google/go-containerregistry/pkg/v1/tarball"
	"github.com/google/go-containerregistry/pkg/v1/types"
)

// upstreamImage is the image that the files in deploy/ name.
const upstreamImage = "ghcr.io/serialspan/serialspan"

// nameAnnotation holds the name and tag of an image in an OCI layout.
const nameAnnotation = "io.containerd.image.name"

// imageName returns the name of the image in this release's registry.
func (r *release) imageName() string { return r.registry + "/serialspan" }

// imageUser is the default user of the image. It has no name.
const imageUser = 65532

// image makes the archive at file, with an image for each architecture. It is an OCI layout, for registries and
// containerd. It also has a manifest.json for "docker load", where each image has its own tag.
func (r *release) image(name, file string, programs []program, imageFor func(program) (v1.Image, error)) error {
	type loaded struct { // an entry of manifest.json
		Config   string
		RepoTags []string
		Layers   []string
	}
	var manifest []loaded
	index := mutate.IndexMediaType(empty.Index, types.OCIImageIndex)
	for _, p := range programs {
		image, err := imageFor(p)
		if err != nil {
			return err
		}
		index = mutate.AppendManifests(index, mutate.IndexAddendum{Add: image, Descriptor: v1.Descriptor{
			Platform: &v1.Platform{OS: "linux", Architecture: p.arch, Variant: p.variant()},
		}})
		config, err := image.ConfigName()
		if err != nil {
			return err
		}
		entry := loaded{Config: blob(config), RepoTags: []string{name + ":" + r.version + "-" + p.debian}}
		layers, err := image.Layers()
		if err != nil {
			return err
		}
		for _, l := range layers {
			digest, err := l.Digest()
			if err != nil {
				return err
			}
			entry.Layers = append(entry.Layers, blob(digest))
		}
		manifest = append(manifest, entry)
	}
	dir := filepath.Join(r.work, file)
	path, err := layout.Write(dir, empty.Index)
	if err != nil {
		return err
	}
	named := layout.WithAnnotations(map[string]string{
		nameAnnotation:                      name + ":" + r.version,
		"org.opencontainers.image.ref.name": r.version,
	})
	if err := path.AppendIndex(index, named); err != nil {
		return err
	}
	text, err := json.Marshal(manifest)
	if err != nil {
		return err
	}
	if err := os.WriteFile(filepath.Join(dir, "manifest.json"), text, 0o644); err != nil {
		return err
	}
	return r.archive(dir, r.path(file))
}

func blob(digest v1.Hash) string { return "blobs/" + digest.Algorithm + "/" + digest.Hex }

func (t target) variant() string {
	if t.arm == "" {
		return ""
	}
	return "v" + t.arm
}

// imageFor makes the image for one architecture. It has the programs, the licenses of their parts, and the
// folders to which the programs write. A new volume gets the owner of its folder.
func (r *release) imageFor(p program) (v1.Image, error) {
	var files bytes.Buffer
	writer := tar.NewWriter(&files)
	for _, h := range []tar.Header{
		{Name: "etc/serialspan/", Mode: 0o755},
		{Name: "dev/serialspan/", Mode: 0o755, Uid: imageUser, Gid: imageUser},
		{Name: "run/serialspan/", Mode: 0o1777}, // also for an agent that runs as another user
		{Name: "var/lib/serialspan/", Mode: 0o700, Uid: imageUser, Gid: imageUser},
	} {
		h.ModTime = r.date
		if err := writer.WriteHeader(&h); err != nil {
			return nil, err
		}
	}
	contents := []file{{from: r.ownLicenseFile(), mode: 0o644}, {from: r.licensesFile(), mode: 0o644}}
	for _, path := range p.all() {
		contents = append(contents, file{from: path, mode: 0o755})
	}
	for _, f := range contents {
		data, err := os.ReadFile(f.from)
		if err == nil {
			err = add(writer, filepath.Base(f.from), int64(f.mode), r.date, data)
		}
		if err != nil {
			return nil, err
		}
	}
	if err := writer.Close(); err != nil {
		return nil, err
	}
	return r.imageOf(p, files.Bytes(), v1.Config{
		Entrypoint: []string{"/serialspan"}, Cmd: []string{"agent"},
		User: strconv.Itoa(imageUser),
		Env: []string{
			"PATH=/",
			"SERIALSPAN_CONTROL_SOCKET=/run/serialspan/agent.sock",
			"SERIALSPAN_NODE_STATE_DIR=/var/lib/serialspan",
			"SERIALSPAN_CLUSTER_SECRET_FILE=/var/lib/serialspan/cluster.secret",
		},
	})
}

// imageOf makes an image of one layer. files is a tar archive.
func (r *release) imageOf(p program, files []byte, run v1.Config) (v1.Image, error) {
	layer, err := tarball.LayerFromOpener(func() (io.ReadCloser, error) {
		return io.NopCloser(bytes.NewReader(files)), nil
	}, tarball.WithMediaType(types.OCILayer), tarball.WithCompressionLevel(gzip.DefaultCompression), tarball.WithCompressedCaching)
	if err != nil {
		return nil, err
	}
	image := mutate.ConfigMediaType(mutate.MediaType(empty.Image, types.OCIManifestSchema1), types.OCIConfigJSON)
	image, err = mutate.Append(image, mutate.Addendum{Layer: layer, History: v1.History{Created: v1.Time{Time: r.date}, CreatedBy: "make release"}})
	if err != nil {
		return nil, err
	}
	config, err := image.ConfigFile()
	if err != nil {
		return nil, err
	}
	config = config.DeepCopy()
	config.OS, config.Architecture, config.Variant = "linux", p.arch, p.variant()
	config.Created = v1.Time{Time: r.date}
	config.Config = run
	config.Config.Labels = map[string]string{
		"org.opencontainers.image.title":    "SerialSpan",
		"org.opencontainers.image.version":  r.version,
		"org.opencontainers.image.source":   r.homepage(),
		"org.opencontainers.image.licenses": "Apache-2.0",
	}
	return mutate.ConfigFile(image, config)
}

// archive writes a folder as a tar file.
func (r *release) archive(dir, path string) error {
	out, err := os.Create(path)
	if err != nil {
		return err
	}
	defer out.Close()
	writer := tar.NewWriter(out)
	err = filepath.WalkDir(dir, func(path string, entry fs.DirEntry, err error) error {
		if err != nil || entry.IsDir() {
			return err
		}
		data, err := os.ReadFile(path)
		if err != nil {
			return err
		}
		name, err := filepath.Rel(dir, path)
		if err != nil {
			return err
		}
		return add(writer, name, 0o644, r.date, data)
	})
	return cmp.Or(err, writer.Close(), out.Close())
}

// add writes a file to an archive.
func add(writer *tar.Writer, name string, mode int64, date time.Time, data []byte) error {
	if err := writer.WriteHeader(&tar.Header{Name: name, Mode: mode, Size: int64(len(data)), ModTime: date}); err != nil {
		return err
	}
	_, err := writer.Write(data)
	return err
}
