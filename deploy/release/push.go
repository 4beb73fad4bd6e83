package main

import (
	"archive/tar"
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path"
	"path/filepath"
	"strings"

	"github.com/google/go-containerregistry/pkg/authn"
	"github.com/google/go-containerregistry/pkg/name"
	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/layout"
	"github.com/google/go-containerregistry/pkg/v1/remote"
	"github.com/google/go-containerregistry/pkg/v1/static"
	"github.com/google/go-containerregistry/pkg/v1/types"
	"go.yaml.in/yaml/v3"
)

// The media types of a chart in a registry, as Helm has registered them with IANA.
const (
	chartConfig  types.MediaType = "application/vnd.cncf.helm.config.v1+json"
	chartContent types.MediaType = "application/vnd.cncf.helm.chart.content.v1.tar+gzip"
)

// pushing holds the state of one run of "make push".
type pushing struct {
	*release
	remote  []remote.Option
	digests strings.Builder // the digests of everything pushed so far, in the format of sha256sum
}

// push uploads the images and the chart of the finished release to the registry. The uploaded chart refers
// to the image in that registry. push lists what it uploaded in the file DIGESTS, for attestations.
func (r *release) push(ctx context.Context) error {
	p := &pushing{release: r, remote: []remote.Option{remote.WithContext(ctx), credentials()}}
	images, err := filepath.Glob(r.path("*.tar"))
	if err != nil || len(images) == 0 {
		return fmt.Errorf("push: %s has no image of version %s; run \"make release\" first", r.out, r.version)
	}
	for _, archive := range images {
		if err := p.image(archive); err != nil {
			return fmt.Errorf("push %s: %w", filepath.Base(archive), err)
		}
	}
	if err := p.chart(); err != nil {
		return fmt.Errorf("push the chart: %w", err)
	}
	return os.WriteFile(filepath.Join(r.out, "DIGESTS"), []byte(p.digests.String()), 0o644)
}

// credentials uses REGISTRY_USER and REGISTRY_PASSWORD if they are set. Otherwise it uses the credentials
// that "docker login" or "podman login" has stored.
func credentials() remote.Option {
	if user := os.Getenv("REGISTRY_USER"); user != "" {
		return remote.WithAuth(&authn.Basic{Username: user, Password: os.Getenv("REGISTRY_PASSWORD")})
	}
	return remote.WithAuthFromKeychain(authn.DefaultKeychain)
}

// imageTag returns this version's tag in a repository of the registry.
func (r *release) imageTag(repository string) (name.Tag, error) {
	options := []name.Option{name.StrictValidation}
	if r.plain {
		options = append(options, name.Insecure)
	}
	tag, err := name.NewTag(r.registry+"/"+repository+":"+r.version, options...)
	if err != nil {
		return tag, fmt.Errorf("REGISTRY %q: %w; use HOST[:PORT][/OWNER] in lower case, such as 192.168.1.10:5000", r.registry, err)
	}
	return tag, nil
}

// put uploads a manifest, with the images that it lists.
func (p *pushing) put(tag name.Tag, manifest remote.Taggable) error {
	raw, err := manifest.RawManifest()
	if err != nil {
		return err
	}
	digest, _, err := v1.SHA256(bytes.NewReader(raw))
	if err != nil {
		return err
	}
	if err := remote.Push(tag, manifest, p.remote...); err != nil {
		return refused(err)
	}
	fmt.Printf("%s@%s\n", tag, digest)
	fmt.Fprintf(&p.digests, "%s  %s\n", digest.Hex, tag.Context())
	return nil
}

func refused(err error) error {
	return fmt.Errorf("%w; for plain HTTP use REGISTRY=http://HOST, for a login set REGISTRY_USER and REGISTRY_PASSWORD", err)
}

// image pushes the images in an OCI layout archive. The last component of each image's name becomes its
// repository in the registry.
func (p *pushing) image(archive string) error {
	dir := filepath.Join(p.work, filepath.Base(archive))
	if err := unpack(archive, dir); err != nil {
		return err
	}

	top, err := layout.ImageIndexFromPath(dir)
	if err != nil {
		return err
	}
	listed, err := top.IndexManifest()
	if err != nil {
		return err
	}

	for _, entry := range listed.Manifests {
		repository, _, _ := strings.Cut(path.Base(entry.Annotations[nameAnnotation]), ":")
		tag, err := p.imageTag(repository)
		if err != nil {
			return err
		}
		index, err := top.ImageIndex(entry.Digest)
		if err != nil {
			return err
		}
		if err := p.put(tag, index); err != nil {
			return err
		}
	}
	return nil
}

// unpack writes the files of a tar archive into a new folder.
func unpack(archive, dir string) error {
	in, err := os.Open(archive)
	if err != nil {
		return err
	}
	defer in.Close()

	if err := os.Mkdir(dir, 0o755); err != nil {
		return err
	}
	root, err := os.OpenRoot(dir)
	if err != nil {
		return err
	}
	defer root.Close()

	for files := tar.NewReader(in); ; {
		header, err := files.Next()
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return err
		}

		data, err := io.ReadAll(files)
		if err == nil {
			err = errors.Join(root.MkdirAll(path.Dir(header.Name), 0o755), root.WriteFile(header.Name, data, 0o644))
		}
		if err != nil {
			return err
		}
	}
}

// chart pushes the chart, as "helm push" does.
func (p *pushing) chart() error {
	tag, err := p.imageTag("charts/serialspan")
	if err != nil {
		return err
	}

	var content bytes.Buffer
	if err := p.packChart(&content); err != nil {
		return err
	}

	text, err := p.deployed("helm/serialspan/Chart.yaml")
	if err != nil {
		return err
	}
	var metadata map[string]any
	if err := yaml.Unmarshal(text, &metadata); err != nil {
		return err
	}
	config, err := json.Marshal(metadata)
	if err != nil {
		return err
	}

	var blobs []v1.Descriptor
	for _, blob := range []struct {
		kind types.MediaType
		data []byte
	}{{chartConfig, config}, {chartContent, content.Bytes()}} {
		digest, size, err := v1.SHA256(bytes.NewReader(blob.data))
		if err != nil {
			return err
		}
		if err := remote.WriteLayer(tag.Context(), static.NewLayer(blob.data, blob.kind), p.remote...); err != nil {
			return refused(err)
		}
		blobs = append(blobs, v1.Descriptor{MediaType: blob.kind, Digest: digest, Size: size})
	}

	return p.put(tag, uploaded{v1.Manifest{
		SchemaVersion: 2, MediaType: types.OCIManifestSchema1, Config: blobs[0], Layers: blobs[1:],
		Annotations: map[string]string{"org.opencontainers.image.source": p.homepage()},
	}})
}

// uploaded is a manifest whose blobs are in the registry already.
type uploaded struct{ manifest v1.Manifest }

func (u uploaded) RawManifest() ([]byte, error) { return json.Marshal(u.manifest) }

func (u uploaded) MediaType() (types.MediaType, error) { return u.manifest.MediaType, nil }
