package haapp

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"go.yaml.in/yaml/v3"

	"github.com/serialspan/serialspan/tests/internal/lab"
)

// Folder is the app's source, relative to the repository's root.
const Folder = "deploy/home-assistant/serialspan"

// Config is the app's config.yaml.
type Config struct {
	Environment     map[string]string
	Options, Schema map[string]any
}

// ReadConfig reads the app's config.yaml.
func ReadConfig(t *testing.T) (config Config) {
	t.Helper()
	text, err := os.ReadFile(filepath.Join(lab.Root(t), Folder, "config.yaml"))
	if err := errors.Join(err, yaml.Unmarshal(text, &config)); err != nil {
		t.Fatal(err)
	}
	return config
}
