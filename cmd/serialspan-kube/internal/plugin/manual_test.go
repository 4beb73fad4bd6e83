package plugin

import (
	"encoding/json"
	"errors"
	"io/fs"
	"os"
	"path"
	"regexp"
	"strings"
	"testing"

	core "k8s.io/api/core/v1"
	resource "k8s.io/api/resource/v1"
	"k8s.io/apimachinery/pkg/runtime/serializer"
	"k8s.io/apimachinery/pkg/util/yaml"
	"k8s.io/client-go/kubernetes/scheme"

	"github.com/serialspan/serialspan/cmd/serialspan-kube/internal/serialdevice"
)

// TestManual decodes the manifests, containers and patches in the manual into their Go types. Unknown fields are
// errors.
func TestManual(t *testing.T) {
	root, found := os.DirFS("../../../.."), map[string]int{}
	kinds := []struct {
		name, extension, pattern string
		check                    func(text string) error
	}{
		{"example", ".yaml", `(?s)^(.+)$`, checkManifest},
		{"manifest", ".md", "(?s)```yaml kubernetes\n(.*?)```", checkManifest},
		{"container", ".md", "(?s)```yaml container\n(.*?)```", func(text string) error {
			return yaml.UnmarshalStrict([]byte(text), new(core.Container))
		}},
		{"patch", ".md", `kubectl patch serialdevice .* -p '(.*)'`, func(text string) error {
			d := json.NewDecoder(strings.NewReader(text))
			d.DisallowUnknownFields()
			return d.Decode(new(struct{ Spec serialdevice.Spec }))
		}},
	}

	for _, dir := range []string{"docs", "deploy/kubernetes/examples"} {
		err := fs.WalkDir(root, dir, func(name string, d fs.DirEntry, err error) error {
			if err != nil || d.IsDir() {
				return err
			}
			text, err := fs.ReadFile(root, name)
			for _, kind := range kinds {
				if path.Ext(name) != kind.extension {
					continue
				}
				for _, m := range regexp.MustCompile(kind.pattern).FindAllStringSubmatch(string(text), -1) {
					found[kind.name]++
					if err := kind.check(m[1]); err != nil {
						t.Errorf("%s: invalid %s: %v", name, kind.name, err)
					}
				}
			}
			return err
		})
		if err != nil {
			t.Fatal(err)
		}
	}

	if len(found) != len(kinds) {
		t.Errorf("found %v, want at least one of each of the %d kinds", found, len(kinds))
	}
	if checkManifest("{apiVersion: v1, kind: Service, spec: {port: 1}}") == nil {
		t.Error("checkManifest accepted an unknown field")
	}
}

// checkManifest decodes each object, and reads a claim's parameters as the plugin does.
func checkManifest(text string) error {
	decoder := serializer.NewCodecFactory(scheme.Scheme, serializer.EnableStrict).UniversalDeserializer()
	var errs []error
	for document := range strings.SplitSeq(text, "\n---\n") {
		data, err := yaml.ToJSON([]byte("---\n" + document))
		if err != nil {
			return err
		}
		if strings.Contains(document, "kind: SerialDevice") {
			errs = append(errs, yaml.UnmarshalStrict(data, new(serialdevice.SerialDevice)))
			continue
		}

		object, _, err := decoder.Decode(data, nil, nil)
		errs = append(errs, err)
		if template, ok := object.(*resource.ResourceClaimTemplate); ok {
			for _, c := range template.Spec.Spec.Devices.Config {
				errs = append(errs, new(parameters).read(c.Opaque.Parameters.Raw))
			}
		}
	}
	return errors.Join(errs...)
}
