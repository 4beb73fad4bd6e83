package vm

import (
	"archive/tar"
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"sync"

	"github.com/serialspan/serialspan/tests/internal/cache"
)

// kernelPackage is the metapackage for Debian's latest kernel. The cloud kernel would not work, because it lacks
// USB support.
const kernelPackage = "linux-image-amd64"

// cacheName is the kernel's cache directory. Change it whenever the set of extracted files changes.
const cacheName = "vm-kernel-2"

// kept matches the modules to extract, which take 60 MB out of 300.
var kept = regexp.MustCompile(`^lib/modules/[^/]+/(modules\.builtin$|kernel/(net|crypto|lib|arch/x86/crypto|fs/(ext4|jbd2|fuse|9p|netfs|fscache|overlayfs|configfs)|fs/mbcache|drivers/(net/[^/]+\.ko|net/(wireguard|bonding|ethernet/intel/e1000|phy|slip)|input/(serio|mouse)|usb|virtio|char|block/virtio))/?)`)

// kernel is an unpacked kernel package.
type kernel struct {
	dir     string            // contains vmlinux and lib/modules
	release string            // "6.1.0-56-amd64"
	modules map[string]string // module paths, keyed by moduleName
	builtin map[string]bool   // names of modules that are part of vmlinux
}

// openKernel returns the cached kernel, which it downloads if there is none.
var openKernel = sync.OnceValues(func() (*kernel, error) {
	dir, err := cache.Dir(cacheName, makeKernel)
	if err != nil {
		return nil, fmt.Errorf("get a kernel: %w", err)
	}
	return readKernel(dir)
})

// makeKernel downloads the kernel package and unpacks it into dir.
func makeKernel(dir string) error {
	deb, err := download(dir, newestKernel)
	if err != nil {
		return err
	}
	if err := unpack(deb, dir); err != nil {
		return fmt.Errorf("unpack %s: %w", filepath.Base(deb), err)
	}
	return os.Remove(deb)
}

// newestKernel returns the name of the package that kernelPackage depends on.
func newestKernel() (string, error) {
	out, err := runIn("", "apt-cache", "depends", "--important", kernelPackage)
	if err != nil {
		return "", err
	}
	name := regexp.MustCompile(`Depends: (linux-image-\S+)`).FindSubmatch(out)
	if name == nil {
		return "", fmt.Errorf("%s depends on no kernel", kernelPackage)
	}
	return string(name[1]), nil
}

// unpack extracts vmlinux and the modules that match kept into dir.
func unpack(deb, dir string) error {
	cmd := exec.Command("dpkg-deb", "--fsys-tarfile", deb)
	stdout, err := cmd.StdoutPipe()
	if err != nil {
		return err
	}
	if err := cmd.Start(); err != nil {
		return err
	}
	err = unpackTar(tar.NewReader(stdout), dir)
	_, _ = io.Copy(io.Discard, stdout)
	return errors.Join(err, cmd.Wait())
}

func unpackTar(files *tar.Reader, dir string) error {
	for {
		h, err := files.Next()
		if err == io.EOF {
			return nil
		} else if err != nil {
			return err
		}

		name := strings.TrimPrefix(filepath.Clean(h.Name), "usr/") // newer Debian: /usr/lib/modules
		if h.Typeflag != tar.TypeReg || !filepath.IsLocal(name) {
			continue
		}

		switch {
		case strings.HasPrefix(name, "boot/vmlinuz-"):
			image, err := io.ReadAll(files)
			if err == nil {
				err = extract(image, filepath.Join(dir, "vmlinux"))
			}
			if err != nil {
				return err
			}
		case kept.MatchString(name):
			if err := writeFile(filepath.Join(dir, name), files); err != nil {
				return err
			}
		}
	}
}

func writeFile(path string, from io.Reader) error {
	if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		return err
	}
	f, err := os.Create(path)
	if err != nil {
		return err
	}
	_, err = io.Copy(f, from)
	return errors.Join(err, f.Close())
}

// extract writes the ELF kernel inside a bzImage to path. QEMU boots it directly (PVH), which saves 3 s of
// emulated decompression. See setup_sects, payload_offset and payload_length in Documentation/arch/x86/boot.rst.
func extract(image []byte, path string) error {
	if len(image) < 0x250 {
		return errors.New("no bzImage")
	}
	start := (int(image[0x1f1]) + 1) * 512
	start += int(binary.LittleEndian.Uint32(image[0x248:]))
	length := int(binary.LittleEndian.Uint32(image[0x24c:]))
	if start+length > len(image) {
		return errors.New("bzImage is cut off")
	}
	return decompress(image[start:start+length], path)
}

// decompress decompresses an xz or zstd stream to path.
func decompress(packed []byte, path string) error {
	var cmd *exec.Cmd
	switch {
	case bytes.HasPrefix(packed, []byte("\xfd7zXZ\x00")):
		cmd = exec.Command("xz", "-dc", "--single-stream") // the kernel's size follows the stream
	case bytes.HasPrefix(packed, []byte("\x28\xb5\x2f\xfd")):
		cmd = exec.Command("zstd", "-dcq")
	default:
		return fmt.Errorf("decompress %s: unknown compression % x", filepath.Base(path), packed[:min(6, len(packed))])
	}

	f, err := os.Create(path)
	if err != nil {
		return err
	}
	var stderr bytes.Buffer
	cmd.Stdin, cmd.Stdout, cmd.Stderr = bytes.NewReader(packed), f, &stderr
	if err := cmd.Run(); err != nil {
		return fmt.Errorf("decompress %s: %w: %s", filepath.Base(path), err, stderr.Bytes())
	}
	return f.Close()
}

// readKernel indexes the modules of the unpacked kernel in dir.
func readKernel(dir string) (*kernel, error) {
	k := &kernel{dir: dir, modules: map[string]string{}, builtin: map[string]bool{}}
	releases, err := os.ReadDir(filepath.Join(dir, "lib/modules"))
	if err != nil || len(releases) != 1 {
		return nil, fmt.Errorf("read kernel in %s: %d releases: %w; remove the folder", dir, len(releases), err)
	}
	k.release = releases[0].Name()

	top := filepath.Join(dir, "lib/modules", k.release)
	builtin, err := os.ReadFile(filepath.Join(top, "modules.builtin"))
	if err != nil {
		return nil, fmt.Errorf("read kernel: %w", err)
	}
	for line := range strings.Lines(string(builtin)) {
		k.builtin[moduleName(strings.TrimSpace(line))] = true
	}

	err = filepath.WalkDir(top, func(path string, _ fs.DirEntry, err error) error {
		if strings.Contains(filepath.Base(path), ".ko") {
			k.modules[moduleName(path)] = path
		}
		return err
	})
	return k, err
}

// vmlinux returns the path of the kernel's ELF file.
func (k *kernel) vmlinux() string { return filepath.Join(k.dir, "vmlinux") }
