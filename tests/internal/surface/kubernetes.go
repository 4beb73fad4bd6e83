package surface

import (
	"encoding/json"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"go.yaml.in/yaml/v3"

	"github.com/serialspan/serialspan/tests/internal/gosource"
)

// kubeCommands returns the subcommands and flags of serialspan-kube. It parses the switch in main.go, because
// building the binary takes minutes.
func (s *Tree) kubeCommands(t *testing.T) (lines []string) {
	t.Helper()
	file, err := parser.ParseFile(token.NewFileSet(), filepath.Join(s.dir, "cmd/serialspan-kube/main.go"), nil, 0)
	if err != nil {
		t.Fatal(err)
	}

	for n := range ast.Preorder(file) {
		clause, ok := n.(*ast.CaseClause)
		if !ok {
			continue
		}
		for _, e := range clause.List {
			part, err := strconv.Unquote(types.ExprString(e))
			if err != nil {
				continue
			}
			lines = append(lines, "command serialspan-kube "+part)
			for n := range ast.Preorder(clause) {
				if name, args := gosource.CallOf(n); strings.HasPrefix(name, "flags.") && strings.HasSuffix(name, "Var") {
					kind := strings.ToLower(strings.TrimSuffix(strings.TrimPrefix(name, "flags."), "Var"))
					lines = append(lines, fmt.Sprintf("flag serialspan-kube %s --%s %s", part, strings.Trim(types.ExprString(args[1]), `"`), kind))
				}
			}
		}
	}
	return lines
}

// chartValues returns the keys of the Helm chart's values.
func (s *Tree) chartValues(t *testing.T) (lines []string) {
	t.Helper()
	type schema struct{ Properties map[string]schema }
	var root schema
	text, err := os.ReadFile(filepath.Join(s.dir, "deploy/helm/serialspan/values.schema.json"))
	if err == nil {
		err = json.Unmarshal(text, &root)
	}
	if err != nil {
		t.Fatal(err)
	}

	var add func(path string, s schema)
	add = func(path string, s schema) {
		for key, value := range s.Properties {
			lines = append(lines, path+"."+key)
			add(path+"."+key, value)
		}
	}
	add("chart ", root)
	return lines
}

// includeLine matches a line that includes a Helm template, such as the labels. It is not valid YAML.
var includeLine = regexp.MustCompile(`(?m)^ *\{\{-? include .*\}\}\n`)

// objectFields returns the fields of the SerialDevice, in each version that Kubernetes serves.
func (s *Tree) objectFields(t *testing.T) (lines []string) {
	t.Helper()
	type schema struct {
		Type       string
		Properties map[string]schema
		Items      *schema
	}
	var crd struct {
		Spec struct {
			Group    string
			Names    struct{ Kind string }
			Versions []struct {
				Name   string
				Served bool
				Schema map[string]schema
			}
		}
	}

	text, err := os.ReadFile(filepath.Join(s.dir, "deploy/helm/serialspan/templates/crd.yaml"))
	if err == nil {
		err = yaml.Unmarshal(includeLine.ReplaceAll(text, nil), &crd)
	}
	if err != nil {
		t.Fatal(err)
	}

	var add func(path string, s schema)
	add = func(path string, s schema) {
		for key, value := range s.Properties {
			add(path+"."+key, value)
		}
		if s.Items != nil {
			add(path+"[]", *s.Items)
		} else if s.Properties == nil {
			lines = append(lines, path+" "+s.Type)
		}
	}
	for _, version := range crd.Spec.Versions {
		if version.Served {
			add(fmt.Sprintf("object %s/%s %s ", crd.Spec.Group, version.Name, crd.Spec.Names.Kind), version.Schema["openAPIV3Schema"])
		}
	}
	return lines
}
