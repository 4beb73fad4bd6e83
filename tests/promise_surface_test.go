package tests

import (
	"encoding/json"
	"errors"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"go.yaml.in/yaml/v3"

	"github.com/serialspan/serialspan/tests/internal/gosource"
	"github.com/serialspan/serialspan/tests/internal/lab"
	"github.com/serialspan/serialspan/tests/wait"
)

// A revision's public surface is everything that scripts and configurations rely on, with one item per line:
//
//	command serialspan nodes remove
//	flag serialspan ping --count int
//	config .devices.rules[].busy = kick
//	json status .nodes[].rtt_ms number optional
//	route POST /v1/ping answer .rtt_ms number
//	web POST /admin/replug
//	metric serialspan_device_up gauge {device}
//	object serialspan.io/v1alpha1 SerialDevice .spec.evict boolean

// optional is the suffix for a JSON field that may be omitted. An optional field may become required, but not the
// reverse.
const optional = " optional"

// fromProgram matches the lines that come from the running program. The others come from the source.
var fromProgram = regexp.MustCompile(`^(metric |(command|flag) serialspan( |$))`)

// surface builds the revision's binary and returns its public surface, sorted.
func (s *sourceTree) surface(t *testing.T) []string {
	t.Helper()
	program := lab.BuildWith(t, s.dir, "cmd/serialspan", "commands/promise_commands.go")
	out, err := exec.Command(program, "promise-commands").Output()
	if err != nil {
		t.Fatalf("list the commands of %s: %v", s.dir, err)
	}

	declared := s.declared(t)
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

// promiseAgent starts a loopback-only agent that publishes the device "stick", plus any extra rules.
func promiseAgent(t *testing.T, program string, more ...lab.Settings) (*lab.Agent, *lab.TTY) {
	t.Helper()
	device := lab.NewTTY(t)
	devices := lab.Device("stick", device.Path)
	devices["rules"] = append(devices["rules"].([]lab.Settings), more...)
	agent := lab.StartAgentBy(t, program, nil, "promise", lab.NewSecretBy(t, program), lab.Settings{
		"mesh":    lab.Settings{"listen": "127.0.0.1:0", "kubespan": "off"},
		"http":    lab.Settings{"listen": "127.0.0.1:0"},
		"devices": devices,
	})
	agent.WaitDevice("stick")
	return agent, device
}

// servedMetrics returns the surface lines for the binary's metrics. declared tells it which features the binary
// supports. The process_* metrics are omitted, because they depend on the host.
func servedMetrics(t *testing.T, program string, declared []string) (lines []string) {
	t.Helper()
	hasModbus, hasCodes := slices.Contains(declared, "config .devices.rules[].protocol = modbus"), slices.Contains(declared, "package mesh/problem")
	for _, m := range regexp.MustCompile(`(?m)^# TYPE (serialspan_\w+ \w+)\n(.*)`).FindAllStringSubmatch(scrapeMetrics(t, program, hasModbus, hasCodes), -1) {
		lines = append(lines, "metric "+m[1])
		for _, label := range regexp.MustCompile(`[{,](\w+)="`).FindAllStringSubmatch(m[2], -1) {
			lines = append(lines, "metric "+m[1]+" {"+label[1]+"}")
		}
	}
	return lines
}

// scrapeMetrics returns the metrics of an agent with a device and an attachment and, if supported, an active
// Modbus unit and a problem.
func scrapeMetrics(t *testing.T, program string, hasModbus, hasCodes bool) string {
	t.Helper()
	var rules []lab.Settings
	if hasCodes {
		rules = append(rules, lab.Settings{"match": lab.Settings{"path": filepath.Join(t.TempDir(), "missing")}, "name": "missing"})
	}
	if hasModbus {
		rules = append(rules, lab.Settings{"match": lab.Settings{"path": lab.NewModbusBus(t, 115200).Path}, "name": "bus", "protocol": "modbus"})
	}
	agent, _ := promiseAgent(t, program, rules...)
	defer agent.Stop()

	if hasModbus {
		agent.WaitDevice("bus")
		master := modbusMaster(t, agent, "bus", "pty", 0)
		wait.For(t, "an answer of the Modbus unit", func() error { return master.Read(0, 1) })
	}
	if hasCodes {
		waitProblemCode(t, agent, "rule-path-missing", "missing")
	}
	agent.MustRun("attach", "stick", "--tcp", "127.0.0.1:0")

	var address []string
	wait.For(t, "the address of the metrics", func() error {
		if address = regexp.MustCompile(`served by HTTP.* address=(127\.0\.0\.1:\d+)`).FindStringSubmatch(agent.Log()); address == nil {
			return errors.New("the log does not have it")
		}
		return nil
	})

	web := http.Client{Transport: &http.Transport{DisableKeepAlives: true}, Timeout: wait.Limit}
	response, err := web.Get("http://" + address[1] + "/metrics")
	if err != nil {
		t.Fatal(err)
	}
	defer response.Body.Close()
	text, err := io.ReadAll(response.Body)
	if err != nil || response.StatusCode != http.StatusOK {
		t.Fatalf("get the metrics: %s, %v", response.Status, err)
	}
	return string(text)
}

// declared returns the part of the public surface that is extracted from the source code.
func (s *sourceTree) declared(t *testing.T) (lines []string) {
	t.Helper()
	for _, name := range s.public() {
		lines = append(lines, "package "+name)
	}
	return slices.Concat(lines,
		fields("config ", "mapstructure", s.api(t, "configs").Scope().Lookup("Config").Type()),
		fields("profile ", "yaml", s.typed(t, "configs/profiles").Types.Scope().Lookup("file").Type()),
		jsonOfCommands(s.typed(t, "cmd/serialspan")),
		controlRoutes(s.typed(t, "cmd/serialspan/internal/control")),
		s.webRoutes(t), s.kubeCommands(t), s.chartValues(t), s.objectFields(t))
}

// typed parses and type-checks a package.
func (s *sourceTree) typed(t *testing.T, name string) *gosource.Typed {
	t.Helper()
	l, sources := s.packages[gosource.Module+"/"+name], map[string]string{}
	for _, file := range l.GoFiles {
		text, err := os.ReadFile(filepath.Join(l.Dir, file))
		if err != nil {
			t.Fatal(err)
		}
		sources[file] = string(text)
	}
	p, err := gosource.TypeCheck(l, sources, s.packages)
	if err != nil {
		t.Fatal(err)
	}
	return p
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

// follow visits the nodes under root, and those of every function in the package that they refer to.
func follow(p *gosource.Typed, root ast.Node, visit func(ast.Node)) {
	functions := map[types.Object]*ast.FuncDecl{}
	for _, file := range p.Files {
		for _, d := range file.Decls {
			if d, ok := d.(*ast.FuncDecl); ok && commandIn(p, d) == "" {
				functions[p.Info.Defs[d.Name]] = d
			}
		}
	}

	var inspect func(ast.Node) bool
	inspect = func(n ast.Node) bool {
		if name, ok := n.(*ast.Ident); ok {
			if d := functions[p.Info.Uses[name]]; d != nil {
				delete(functions, p.Info.Uses[name])
				ast.Inspect(d, inspect)
			}
		}
		visit(n)
		return true
	}
	ast.Inspect(root, inspect)
}

// commandIn returns the name of the CLI command that a function defines, or "" if there is none.
func commandIn(p *gosource.Typed, d *ast.FuncDecl) (name string) {
	for n := range ast.Preorder(d) {
		var key, value ast.Expr
		switch n := n.(type) {
		case *ast.KeyValueExpr:
			key, value = n.Key, n.Value
		case *ast.AssignStmt:
			key, value = n.Lhs[0], n.Rhs[0]
		}
		if key == nil || !slices.Contains([]string{"use", "Use", "c.Use"}, types.ExprString(key)) {
			continue
		}
		for part := range ast.Preorder(value) {
			if e, ok := part.(ast.Expr); ok && name == "" {
				name, _, _ = strings.Cut(p.Text(e), " ")
			}
		}
	}
	return name
}

// isAnswer reports whether t is the type of a command's JSON output, or of a route's response.
func isAnswer(t types.Type) bool {
	return strings.HasSuffix(t.String(), "Answer") || t.String() == gosource.Module+"/bridge/client.HostReport"
}

// jsonOfCommands returns the fields of each command's JSON output.
func jsonOfCommands(p *gosource.Typed) (lines []string) {
	p.Each(func(n ast.Node) bool {
		d, ok := n.(*ast.FuncDecl)
		if !ok || commandIn(p, d) == "" {
			return !ok
		}
		add := func(t types.Type) {
			if isAnswer(t) {
				lines = append(lines, fields("json "+commandIn(p, d)+" ", "json", t)...)
			}
		}

		follow(p, d, func(n ast.Node) {
			if name, args := gosource.CallOf(n); strings.HasSuffix(name, ".printJSON") || strings.HasPrefix(name, "json.Marshal") {
				add(p.Info.TypeOf(args[0]))
			} else if name == "printAnswer" {
				add(p.Info.TypeOf(args[2]))
			} else if index, ok := n.(*ast.IndexExpr); ok && types.ExprString(index.X) == "listing" {
				add(p.Info.TypeOf(index.Index))
			}
		})
		return false
	})
	return lines
}

// controlRoutes returns the routes, with their parameters and the fields of their requests and answers.
func controlRoutes(p *gosource.Typed) (lines []string) {
	answer := func(route string, e ast.Expr) {
		if t := p.Info.TypeOf(e); isAnswer(t) {
			lines = append(lines, fields("route "+route+" answer ", "json", t)...)
		}
	}

	add := func(route string, handler ast.Node) {
		lines = append(lines, "route "+route)
		follow(p, handler, func(n ast.Node) {
			switch name, args := gosource.CallOf(n); {
			case strings.HasSuffix(name, ".Query().Get"):
				lines = append(lines, "route "+route+" ?"+p.Text(args[0]))
			case name == "withBody":
				body := p.Info.TypeOf(args[1]).(*types.Signature).Params().At(2)
				lines = append(lines, fields("route "+route+" request ", "json", body.Type())...)
			case name == "read": // 0.5.0 and older
				lines = append(lines, fields("route "+route+" request ", "json", p.Info.TypeOf(args[1]))...)
			case name == "answer", name == "respond":
				answer(route, args[1])
			case name == "json.MarshalIndent" && route == "/": // the error response, which any route may return
				answer(route, args[0])
			}
		})
	}

	var lists []ast.Expr // entries of the map literal that the enclosing loop ranges over
	p.Each(func(n ast.Node) bool {
		if loop, ok := n.(*ast.RangeStmt); ok {
			if table, ok := loop.X.(*ast.CompositeLit); ok {
				lists = table.Elts
			}
		}
		name, args := gosource.CallOf(n)
		if !strings.HasSuffix(name, ".HandleFunc") && !strings.HasSuffix(name, ".Handle") || len(args) != 2 {
			return true
		}

		if route := p.Text(args[0]); route != "" {
			add(route, args[1])
		} else if sum, ok := args[0].(*ast.BinaryExpr); ok {
			for _, list := range lists {
				if pair, ok := list.(*ast.KeyValueExpr); ok {
					route := p.Text(sum.X) + p.Text(pair.Key)
					add(route, args[1])
					for n := range ast.Preorder(pair.Value) {
						if result, ok := n.(*ast.ReturnStmt); ok && len(result.Results) == 1 {
							answer(route, result.Results[0])
						}
					}
				}
			}
		}
		return true
	})
	return lines
}

// kubeCommands returns the subcommands and flags of serialspan-kube. It parses the switch in main.go, because
// building the binary takes minutes.
func (s *sourceTree) kubeCommands(t *testing.T) (lines []string) {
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
func (s *sourceTree) chartValues(t *testing.T) (lines []string) {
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

// objectFields returns the fields of the SerialDevice, in each version that Kubernetes serves.
func (s *sourceTree) objectFields(t *testing.T) (lines []string) {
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
		err = yaml.Unmarshal(text, &crd)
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
