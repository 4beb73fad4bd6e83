package kube

import (
	"archive/tar"
	"bytes"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"runtime"
)

// AddImage builds an image from the given programs, and loads it on all nodes. The first program is the
// entrypoint.
func (c *Cluster) AddImage(name string, programs ...string) {
	c.tb.Helper()
	file, err := os.Create(c.path("image.tar"))
	if err == nil {
		err = errors.Join(image(file, name, programs), file.Close())
	}
	if err != nil {
		c.tb.Fatalf("make image %s: %v", name, err)
	}
	c.LoadImage(file.Name())
}

// AddPause loads a pause image with the given name on all nodes, as a stand-in for an application.
func (c *Cluster) AddPause(name string) { c.AddImage(name, filepath.Join(c.programs, "pause")) }

// LoadImage imports an image archive, such as the one in a release, on all nodes.
func (c *Cluster) LoadImage(archive string) {
	c.tb.Helper()
	for _, n := range c.nodes {
		file, err := os.Open(archive)
		if err != nil {
			c.tb.Fatal(err)
		}
		load := n.Command("ctr", "--namespace", "k8s.io", "images", "import", "-")
		load.Stdin = file
		out, err := load.CombinedOutput()
		if err = errors.Join(err, file.Close()); err != nil {
			c.tb.Fatalf("load image %s on %s: %v: %s", archive, n.host.Name, err, out)
		}
	}
}

// image writes an image in the format of `docker save`. The programs are in its root directory, and the first is
// the entrypoint. Symlinks into /usr let a container run Debian's programs if it mounts the node's /usr.
func image(to io.Writer, name string, programs []string) error {
	var files bytes.Buffer
	layer := tar.NewWriter(&files)
	for _, dir := range []string{"bin", "lib", "lib64", "sbin"} {
		if err := layer.WriteHeader(&tar.Header{Typeflag: tar.TypeSymlink, Name: dir, Linkname: "usr/" + dir, Mode: 0o777}); err != nil {
			return err
		}
	}
	for _, path := range programs {
		data, err := os.ReadFile(path)
		if err == nil {
			err = add(layer, filepath.Base(path), 0o755, data)
		}
		if err != nil {
			return err
		}
	}
	if err := layer.Close(); err != nil {
		return err
	}

	config, err := json.Marshal(map[string]any{
		"architecture": runtime.GOARCH, "os": "linux",
		"config": map[string]any{"Entrypoint": []string{"/" + filepath.Base(programs[0])}, "Env": []string{"PATH=/usr/bin:/"}},
		"rootfs": map[string]any{"type": "layers", "diff_ids": []string{fmt.Sprintf("sha256:%x", sha256.Sum256(files.Bytes()))}},
	})
	if err != nil {
		return err
	}
	manifest, err := json.Marshal([]any{map[string]any{"Config": "config.json", "RepoTags": []string{name}, "Layers": []string{"layer.tar"}}})
	if err != nil {
		return err
	}

	archive := tar.NewWriter(to)
	for _, f := range []struct {
		name string
		data []byte
	}{{"config.json", config}, {"layer.tar", files.Bytes()}, {"manifest.json", manifest}} {
		if err := add(archive, f.name, 0o644, f.data); err != nil {
			return err
		}
	}
	return archive.Close()
}

func add(to *tar.Writer, name string, mode int64, data []byte) error {
	err := to.WriteHeader(&tar.Header{Name: name, Mode: mode, Size: int64(len(data))})
	if err == nil {
		_, err = to.Write(data)
	}
	return err
}
