package surface

import (
	"go/types"
	"os/exec"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/serialspan/serialspan/tests/internal/gosource"
	"github.com/serialspan/serialspan/tests/internal/lab"
)

// optional is the suffix for a JSON field that may be omitted. An optional field may become required, but not the
// reverse.
const optional = " optional"

// FromProgram matches the lines that come from the running program. The others come from the source.
var FromProgram = regexp.MustCompile(`^(metric |(command|flag) serialspan( |$))`)

// Surface builds the revision's binary and returns its public surface, sorted.
func (s *Tree) Surface(t *testing.T) []string {
	t.Helper()
	program := lab.BuildWith(t, s.dir, "cmd/serialspan", "commands/promise_commands.go")
	out, err := exec.Command(program, "promise-commands").Output()
	if err != nil {
		t.Fatalf("list the commands of %s: %v", s.dir, err)
	}

	declared := s.Declared(t)
	lines := slices.Concat(strings.Split(strings.TrimSpace(string(out)), "\n"), servedMetrics(t, program, declared), declared)
	for _, line := range lines {
		if line == "flag serialspan config show --json bool" {
			continue // its output is the configuration, which the "config" lines already cover
		}
		if words := strings.Fields(line); strings.HasSuffix(line, " --json bool") && !slices.Contains(lines, "json "+words[len(words)-3]+" .api string") {
			t.Errorf("%s: %s: jsonOfCommands does not find what it prints", s.dir, line)
		}
	}
	slices.Sort(lines)
	return slices.Compact(lines)
}

// Declared returns the part of the public surface that is extracted from the source code.
func (s *Tree) Declared(t *testing.T) (lines []string) {
	t.Helper()
	for _, name := range s.Public() {
		lines = append(lines, "package "+name)
	}
	return slices.Concat(lines,
		fields("config ", "mapstructure", s.API(t, "configs").Scope().Lookup("Config").Type()),
		fields("profile ", "yaml", s.Typed(t, "configs/profiles").Types.Scope().Lookup("file").Type()),
		jsonOfCommands(s.Typed(t, "cmd/serialspan")),
		ControlRoutes(s.Typed(t, "cmd/serialspan/internal/control")),
		s.webRoutes(t), s.kubeCommands(t), s.chartValues(t), s.objectFields(t))
}

// fields returns one line for each leaf value in t, with its JSON or YAML type. Each line starts with path, and
// tag names the struct tag that holds the keys. outer lists the enclosing structs, to stop at recursive types.
func fields(path, tag string, t types.Type, outer ...*types.Struct) []string {
	has := func(method string) bool { return types.NewMethodSet(types.NewPointer(t)).Lookup(nil, method) != nil }
	switch {
	case types.Unalias(t).String() == gosource.Module+"/bridge/client.Seconds": // TestArchPromisedSource checks that this encodes as a number
		return []string{path + " number"}
	case has("MarshalJSON") && !has("MarshalText"): // types with a custom MarshalJSON are recorded by name
		return []string{path + " " + types.TypeString(types.Unalias(t), (*types.Package).Name)}
	case has("MarshalText"), has("UnmarshalYAML"), tag != "json" && t.String() == "time.Duration":
		return []string{path + " string"}
	}

	switch t := t.Underlying().(type) {
	case *types.Pointer:
		return fields(path, tag, t.Elem(), outer...)
	case *types.Slice:
		return fields(path+"[]", tag, t.Elem(), outer...)
	case *types.Map:
		return fields(path+".*", tag, t.Elem(), outer...)
	case *types.Interface:
		return []string{path + " any"}
	case *types.Basic:
		switch {
		case t.Info()&types.IsInteger != 0:
			return []string{path + " integer"}
		case t.Info()&types.IsFloat != 0:
			return []string{path + " number"}
		}
		return []string{path + " " + t.Name()}
	case *types.Struct:
		if slices.Contains(outer, t) {
			return nil
		}
		outer = append(outer, t)
		var lines []string
		for i := range t.NumFields() {
			field, tags := t.Field(i), reflect.StructTag(t.Tag(i))
			key, options, _ := strings.Cut(tags.Get(tag), ",")
			switch {
			case field.Embedded() && key == "":
				lines = append(lines, fields(path, tag, field.Type(), outer...)...)
				continue
			case key == "-" || !field.Exported():
				continue
			case key == "":
				key = field.Name()
			}

			inside := fields(path+"."+key, tag, field.Type(), outer...)
			if strings.Contains(options, "string") {
				inside = []string{path + "." + key + " string"}
			}
			for _, line := range inside {
				if strings.Contains(options, "omit") && !strings.HasSuffix(line, optional) {
					line += optional
				}
				lines = append(lines, line)
			}
			for word := range strings.FieldsSeq(tags.Get("oneof")) {
				lines = append(lines, path+"."+key+" = "+word)
			}
		}
		return lines
	}
	return []string{path + " " + t.Underlying().String()}
}
