package main

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"errors"
	"fmt"
	"os"
	"regexp"
)

// localDockerfile builds the app from the binaries next to it, without a registry. The binaries are in tar
// archives because copying them with Samba would lose their file mode.
const localDockerfile = `FROM scratch
ARG BUILD_ARCH
ADD ${BUILD_ARCH}.tar /
ENV PATH=/
ENTRYPOINT ["/serialspan"]
CMD ["agent"]
`

// appArch has Home Assistant's names for the architectures.
var appArch = map[string]string{"amd64": "amd64", "arm64": "aarch64"}

var appVersion = regexp.MustCompile(`(?m)^version: .*$`)

// app packs the Home Assistant app as a directory that can be installed as a local app.
func (r *release) app(programs []program) error {
	config, err1 := r.deployed("home-assistant/serialspan/config.yaml")
	page, err2 := r.deployed("home-assistant/serialspan/DOCS.md")
	licenses, err3 := os.ReadFile(r.licensesFile())
	license, err4 := os.ReadFile(r.ownLicenseFile())
	if err := errors.Join(err1, err2, err3, err4); err != nil {
		return err
	}

	var out bytes.Buffer
	packed := gzip.NewWriter(&out)
	folder := tar.NewWriter(packed)
	put := func(name string, data []byte) error { return add(folder, "serialspan/"+name, 0o644, r.date, data) }

	err := errors.Join(
		put("config.yaml", appVersion.ReplaceAll(config, fmt.Appendf(nil, "version: %q", r.version))),
		put("DOCS.md", page), put("LICENSE", license), put("Dockerfile", []byte(localDockerfile)))
	for _, p := range programs {
		agent, readErr := os.ReadFile(p.path)
		var root bytes.Buffer
		files := tar.NewWriter(&root)
		err = errors.Join(err, readErr, add(files, "serialspan", 0o755, r.date, agent),
			add(files, "LICENSE", 0o644, r.date, license), add(files, "licenses.txt", 0o644, r.date, licenses), files.Close())
		err = errors.Join(err, put(appArch[p.arch]+".tar", root.Bytes()))
	}

	if err := errors.Join(err, folder.Close(), packed.Close()); err != nil {
		return err
	}
	return os.WriteFile(r.path("home-assistant.tar.gz"), out.Bytes(), 0o644)
}
