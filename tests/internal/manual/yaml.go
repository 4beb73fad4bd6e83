package manual

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"go.yaml.in/yaml/v3"

	"github.com/serialspan/serialspan/configs"
	"github.com/serialspan/serialspan/mesh/identity"
)

// YAMLDocuments decodes each document of a YAML stream.
func YAMLDocuments(text string) (documents []map[string]any, err error) {
	for decoder := yaml.NewDecoder(strings.NewReader(text)); ; {
		var document map[string]any
		if err := decoder.Decode(&document); errors.Is(err, io.EOF) {
			return documents, nil
		} else if err != nil {
			return nil, err
		}
		documents = append(documents, document)
	}
}

// HasKeys returns a check that each YAML document has at least one of the top-level keys. This stops a mislabelled
// SerialSpan configuration from escaping validation.
func HasKeys(keys ...string) func(*testing.T, Block) error {
	return func(_ *testing.T, b Block) error {
		documents, err := YAMLDocuments(b.Text)
		for _, document := range documents {
			if !slices.ContainsFunc(keys, func(key string) bool { return document[key] != nil }) {
				return fmt.Errorf("a document has none of the keys %v", keys)
			}
		}
		return err
	}
}

// LoadConfig loads a configuration as the agent does, after replacing NAME-NODEID placeholders with valid NodeIDs.
func LoadConfig(t *testing.T, text string, settings ...configs.Setting) error {
	text = regexp.MustCompile(`[A-Z]+-NODEID`).ReplaceAllStringFunc(text, func(name string) string {
		var id identity.NodeID
		copy(id[:], name)
		return id.String()
	})
	file := filepath.Join(t.TempDir(), "serialspan.yaml")
	if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
		return err
	}
	_, err := configs.Load(file, settings...)
	return err
}

// CheckValues validates the agent configuration in a block of Helm values.
func CheckValues(t *testing.T, b Block) error {
	var values struct {
		Agent struct{ Config map[string]any }
	}
	if err := errors.Join(HasKeys("agent", "podLabels", "websocket")(t, b), yaml.Unmarshal([]byte(b.Text), &values)); err != nil {
		return err
	}
	text, err := yaml.Marshal(values.Agent.Config)
	return errors.Join(err, LoadConfig(t, string(text)))
}

// UnknownKeys returns the keys in a list option's items that are missing from the item schema.
func UnknownKeys(option, schema any) (unknown []string) {
	known, _ := schema.(map[string]any)
	items, _ := option.([]any)
	for _, item := range items {
		keys, _ := item.(map[string]any)
		for key := range keys {
			if known[key] == nil {
				unknown = append(unknown, key)
			}
		}
	}
	return unknown
}
