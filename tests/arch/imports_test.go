package arch

import (
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/serialspan/serialspan/tests/internal/gosource"
)

// floors lists the layers of packages, lowest first. A package may import only packages in lower layers. Add each
// new package here, and to docs/development/architecture.md. An entry that ends in "/..." matches all subpackages,
// and the first match counts.
var floors = [][]string{
	{"mesh/problem"},
	{"mesh/internal/winrights", "mesh/internal/chans", "bridge/internal/chans", "cmd/serialspan/internal/chans", "bridge/internal/kernel/kernellimit", "bridge/internal/kinds", "bridge/internal/frontend", "bridge/internal/kernel/readable", "bridge/internal/kernel/standstill", "cmd/internal/logqueue", "cmd/internal/logrepeat"},
	{"mesh/system", "tests/need", "tests/scope"},
	{"tests/seeds", "tests/wait", "mesh/spelling"},
	{"mesh/identity", "bridge/line", "registry/naming", "mesh/rawio", "mesh/internal/pktinfo", "mesh/canonical", "mesh/internal/quota", "mesh/internal/congestion", "configs/internal/yamlfile"}, // basic types and helpers
	{"bridge/internal/stream/age", "bridge/internal/kernel/ttypath", "bridge/internal/incident", "bridge/internal/kernel/port/wincom", "configs/internal/secrets"},
	{"mesh/roster", "mesh/internal/topology", "mesh/internal/reconnect", "mesh/internal/trust/keyring", "mesh/internal/trust/removal", "mesh/internal/peering", "mesh/internal/probe", "bridge/session", "bridge/internal/protocol/rfc2217", "bridge/esphome", "bridge/internal/protocol/zwave", "bridge/internal/protocol/ftdi", "bridge/internal/protocol/zigbee/zigbeeframe", "bridge/internal/protocol/modbus", "registry", "bridge/capture"}, // state machines without I/O
	{"mesh/internal/join", "mesh/internal/trust/admission", "bridge/profile", "bridge/internal/uart", "bridge/use/internal/lifecycle", "bridge/use/internal/reason", "bridge/internal/dialogue/habit", "bridge/internal/stream/deadline", "bridge/internal/protocol/modbus/consumer", "bridge/internal/protocol/zigbee/ash"},
	{"mesh/internal/underlay", "mesh/internal/tunnel", "mesh/internal/quicnet", "mesh/internal/gossip", "mesh/kubespan", // adapters
		"mesh/internal/memnet", "mesh/internal/beacon", "mesh/internal/websocket", "bridge/publish/internal/uevent", "bridge/pathwatch", "bridge/mdns", "bridge/internal/kernel/port", "bridge/internal/kernel/pty", "bridge/internal/kernel/seccomp", "bridge/attach/internal/vhci", "bridge/handover",
		"bridge/internal/backoff", "bridge/publish/internal/gatewaykeys", "bridge/internal/stream/link", "bridge/publish/internal/slot", "bridge/publish/internal/early"},
	{"bridge/use/internal/gather", "bridge/internal/dialogue", "bridge/use/internal/reporter", "bridge/use/internal/requests"}, // components of a use
	{"bridge/use/internal/assist", "bridge/use/internal/nodeids", "bridge/use/internal/modbusclient"},
	{"mesh/internal/plane", "mesh/internal/memwg", "bridge/publish/internal/gateway", "bridge/publish/internal/history", "bridge/use"},
	{"bridge/publish/internal/device", "bridge/intercept/internal/ptyuart", "bridge/client", "mesh/internal/trust", "mesh/internal/paths"},
	{"mesh/internal/contact", "mesh/internal/members", "mesh/internal/recovery"},
	{"bridge/attach/internal/local", "bridge/attach/internal/record", "bridge/internal/accept"},
	{"bridge/attach/internal/tty", "bridge/attach/internal/sockport", "bridge/attach/internal/unixsocket"},
	{"bridge/attach/internal/clientstore"},
	{"bridge/attach/internal/ptyport", "bridge/attach/internal/usbport", "bridge/attach/internal/streamport", "bridge/attach/internal/modbusport"}, // kinds of attachments
	{"bridge/publish/internal/ruleset"}, // the parts of package publish
	{"bridge/publish/internal/access"},
	{"bridge/publish/internal/wording"},
	{"bridge/publish/internal/inventory"},
	{"mesh", "bridge", "bridge/publish", "bridge/attach", "bridge/intercept", "bridge/homeassistant", "configs/profiles", "configs/ser2net"}, // packages that combine the lower layers
	{"configs"},
	{"mesh/meshtest", "bridge/internal/bridgetest", "bridge/internal/protocol/modbus/simulation"},
	{"cmd/serialspan/internal/control", "cmd/serialspan/internal/hostnet", "cmd/serialspan/internal/knownhosts", "cmd/serialspan/internal/cli/terminal", "cmd/serialspan/internal/cli/terminal/...", "cmd/serialspan/internal/process/governor", "cmd/serialspan/internal/process/servicemanager"},
	{"cmd/serialspan/internal/cli/output", "cmd/serialspan/internal/web/terminal"},
	{"cmd/serialspan/internal/cli/view"}, // formatting, shared by the commands and the web UI
	{"cmd/serialspan/internal/web"},
	{"cmd/serialspan/internal/agent/state", "cmd/serialspan/internal/agent/faults"},
	{"cmd/serialspan/internal/agent/metered", "cmd/serialspan/internal/agent/settings", "cmd/serialspan/internal/agent/cluster/registrysync", "cmd/serialspan/internal/agent/events/journal", "cmd/serialspan/internal/agent/owner/standby/takeover", "cmd/serialspan/internal/agent/health/problems"},
	{"cmd/serialspan/internal/agent/owner/standby"},
	{"cmd/serialspan/internal/agent/cluster"}, // the parts of the agent, each of which may import the earlier ones
	{"cmd/serialspan/internal/agent/events"},
	{"cmd/serialspan/internal/agent/reachability"},
	{"cmd/serialspan/internal/agent/owner"},
	{"cmd/serialspan/internal/agent/consumer/waits", "cmd/serialspan/internal/agent/consumer/tcpports"},
	{"cmd/serialspan/internal/agent/consumer/resolver"},
	{"cmd/serialspan/internal/agent/consumer/attachments", "cmd/serialspan/internal/agent/consumer/esphome"},
	{"cmd/serialspan/internal/agent/consumer"},
	{"cmd/serialspan/internal/agent/health"},
	{"cmd/serialspan/internal/agent/reports", "cmd/serialspan/internal/agent/inspect"},
	{"cmd/serialspan/internal/agent", "cmd/serialspan/internal/control/..."},
	{"cmd/serialspan/internal/cli/poll"},
	{"cmd/serialspan/internal/process/logging", "cmd/serialspan/internal/cli/service"},
	{"cmd/serialspan/internal/cli/console", "cmd/serialspan/internal/cli/interview", "cmd/serialspan/internal/cli/demo", "cmd/serialspan/internal/cli/doctor", "cmd/serialspan/internal/cli/run", "cmd/serialspan/internal/cli/setup"},
	{"cmd/serialspan", "cmd/internal/worker"},
	{"tests/internal/..."},
	{"tests", "tests/..."},
}

// walls lists imports that are forbidden even though floors allows them. A package under from must not import a
// package under to, unless that package is in except.
var walls = []struct {
	from, to string
	except   []string
}{
	{from: "mesh", to: "bridge"},
	{from: "mesh", to: "registry"},
	{from: "mesh", to: "configs"},
	{from: "bridge", to: "mesh", except: []string{"mesh/identity", "mesh/rawio", "mesh/canonical", "mesh/spelling", "mesh/problem", "mesh/system"}},
	{from: "bridge", to: "configs"},
	// The owner's and the consumer's code share only the wire protocol.
	{from: "bridge/publish", to: "bridge/use"},
	// Network attachments must also work on systems without PTYs.
	{from: "bridge/attach/internal/local", to: "bridge/internal/kernel/pty"},
	{from: "bridge/attach/internal/sockport", to: "bridge/internal/kernel/pty"},
	{from: "bridge/attach/internal/streamport", to: "bridge/internal/kernel/pty"},
	{from: "bridge/attach/internal/modbusport", to: "bridge/internal/kernel/pty"},
	{from: "registry", to: "mesh", except: []string{"mesh/identity", "mesh/canonical", "mesh/problem"}},
	{from: "registry", to: "bridge"},
	{from: "configs", to: "mesh", except: []string{"mesh/identity", "mesh/spelling", "mesh/problem", "mesh/system"}},
	{from: "configs", to: "registry", except: []string{"registry/naming"}},
	{from: "cmd", to: "mesh/meshtest"},
	{from: "cmd", to: "tests"},
	{from: "cmd/serialspan/internal/agent", to: "cmd/serialspan/internal/cli"},
}

// libraries maps each third-party module to the packages that may import it, or to "*" for all. Most have a single
// importer, so that they can be replaced in one place.
var libraries = map[string][]string{
	"golang.zx2c4.com/wireguard":           {"mesh/internal/tunnel", "mesh/internal/memwg"},
	"golang.zx2c4.com/wireguard/wgctrl":    {"mesh/kubespan"},
	"github.com/mdlayher/netlink":          {"mesh/kubespan"}, // wgctrl already depends on it
	"github.com/quic-go/quic-go":           {"mesh/internal/quicnet"},
	"charm.land/cvt":                       {"cmd/serialspan/internal/web/terminal"},
	"github.com/charmbracelet/x/ansi":      {"cmd/serialspan/internal/web/terminal"},
	"github.com/charmbracelet/ultraviolet": {"cmd/serialspan/internal/web/terminal"},
	"github.com/coder/websocket":           {"mesh/internal/websocket", "cmd/serialspan/internal/web"},
	"github.com/hashicorp/memberlist":      {"mesh/internal/gossip"},
	// ESPHome's protocol uses Noise too, with a different handshake pattern.
	"github.com/flynn/noise":              {"mesh/internal/join", "bridge/esphome"},
	"google.golang.org/protobuf":          {"bridge/esphome"},
	"github.com/prometheus/client_golang": {"cmd/serialspan/internal/web"},
	"github.com/prometheus/common":        {"cmd/serialspan/internal/web"},
	// bridge/client needs only this library's types, to implement its Port interface.
	"go.bug.st/serial":                    {"bridge/internal/kernel/port", "bridge/client"},
	"github.com/spf13/viper":              {"configs"},
	"github.com/go-viper/mapstructure/v2": {"configs"},
	"go.yaml.in/yaml/v3":                  {"configs", "configs/profiles", "configs/ser2net", "configs/internal/yamlfile"},
	"github.com/spf13/cobra":              {"cmd/serialspan"},
	"github.com/spf13/pflag":              {"cmd/serialspan"}, // cobra's flags
	"github.com/fxamacker/cbor/v2":        {"*"},
	"golang.org/x/crypto":                 {"*"},
	"golang.org/x/exp":                    {"tests/internal/surface"}, // apidiff
	"golang.org/x/mod":                    {"cmd/serialspan/internal/cli/service"},
	"golang.org/x/net":                    {"bridge/mdns", "mesh/internal/beacon", "mesh/internal/pktinfo"},
	"golang.org/x/sync":                   {"*"},
	"golang.org/x/sys":                    {"*"},
	"golang.org/x/term":                   {"cmd/serialspan/internal/cli/terminal"},
	"golang.org/x/text":                   {"mesh/spelling"},
}

// pure lists the packages that do no I/O, start no goroutines and read no clock.
var pure = []string{"mesh/roster", "mesh/internal/trust/keyring", "mesh/internal/trust/removal", "mesh/internal/peering", "mesh/internal/join", "mesh/internal/trust/admission", "mesh/internal/probe", "mesh/internal/quota", "mesh/internal/congestion", "bridge/line", "bridge/session", "bridge/internal/protocol/rfc2217", "bridge/esphome", "bridge/internal/protocol/zwave", "bridge/internal/protocol/ftdi", "bridge/internal/protocol/zigbee/zigbeeframe", "bridge/internal/protocol/modbus", "bridge/internal/uart", "bridge/use/internal/lifecycle", "bridge/internal/dialogue/habit", "bridge/internal/stream/deadline", "registry", "bridge/capture", "cmd/serialspan/internal/agent/events/journal", "cmd/serialspan/internal/agent/owner/standby/takeover"}

// impure lists the packages that a pure package must not import.
var impure = []string{"net", "os", "os/exec", "syscall", "log", "log/slog", "golang.org/x/sys/unix"}

// ttyPackages lists the only packages that may call terminal ioctls.
var ttyPackages = []string{"bridge/internal/kernel/port", "bridge/internal/kernel/pty", "bridge/intercept/internal/ptyuart", "cmd/serialspan/internal/...", "tests/internal/..."}

// covers reports whether pattern matches a package name. A pattern that ends in "/..." matches all subpackages.
func covers(pattern, name string) bool {
	above, all := strings.CutSuffix(pattern, "...")
	return pattern == name || all && strings.HasPrefix(name, above)
}

func anyCovers(patterns []string, name string) bool {
	return slices.ContainsFunc(patterns, func(p string) bool { return p == "*" || covers(p, name) })
}

func floorOf(name string) int {
	return slices.IndexFunc(floors, func(f []string) bool { return anyCovers(f, name) })
}

// Every import must be allowed by floors, walls and libraries.
func TestArchImports(t *testing.T) {
	all := gosource.Packages(t)
	for _, p := range all {
		if !p.Ours() {
			continue
		}

		floor := floorOf(p.Name())
		if floor < 0 {
			t.Errorf("%s has no floor in tests/arch/imports_test.go", p.Name())
			continue
		}

		for _, path := range p.Imports {
			to, known := all[path]
			switch {
			case !known || to.Standard:
			case to.Ours():
				if err := edge(p.Name(), to.Name(), floor); err != nil {
					t.Error(err)
				}
			default:
				importers, known := libraries[to.Module.Path]
				if !known {
					t.Errorf("%s imports %s, which is in no list of tests/arch/imports_test.go: a library has one named importer", p.Name(), path)
				} else if !anyCovers(importers, p.Name()) && !gosource.Below("tests", p.Name()) {
					t.Errorf("%s imports %s, which only %s may", p.Name(), path, strings.Join(importers, ", "))
				}
			}
		}
	}
}

// edge returns an error if package from, which is on the given floor, must not import package to.
func edge(from, to string, floor int) error {
	const labs = "tests/internal" // these helper packages may import each other
	if floorOf(to) >= floor && !(gosource.Below(labs, from) && gosource.Below(labs, to)) {
		return fmt.Errorf("%s imports %s, which is not on a lower floor", from, to)
	}

	for _, w := range walls {
		if gosource.Below(w.from, from) && gosource.Below(w.to, to) && !slices.Contains(w.except, to) {
			return fmt.Errorf("%s imports %s: %s knows nothing of %s", from, to, w.from, w.to)
		}
	}
	return nil
}

// A pure package must not import I/O packages, start goroutines or use the clock.
func TestArchPure(t *testing.T) {
	for _, p := range gosource.Packages(t) {
		if !p.Ours() || !slices.Contains(pure, p.Name()) {
			continue
		}

		for _, path := range p.Imports {
			if slices.Contains(impure, path) {
				t.Errorf("%s is pure and imports %s", p.Name(), path)
			}
		}

		eachFile(t, p, func(fset *token.FileSet, file *ast.File) {
			ast.Inspect(file, func(n ast.Node) bool {
				switch n := n.(type) {
				case *ast.GoStmt:
					t.Errorf("%s: a pure package starts a goroutine", fset.Position(n.Pos()))
				case *ast.SelectorExpr:
					if x, ok := n.X.(*ast.Ident); ok && x.Name == "time" && slices.Contains([]string{"Now", "Since", "Until", "After", "Sleep", "NewTimer", "NewTicker", "AfterFunc", "Tick"}, n.Sel.Name) {
						t.Errorf("%s: a pure package calls time.%s: let the caller pass the time in", fset.Position(n.Pos()), n.Sel.Name)
					}
				}
				return true
			})
		})
	}
}

// Only ttyPackages may use the constants for terminal ioctls.
func TestArchTTY(t *testing.T) {
	for _, p := range gosource.Packages(t) {
		if !p.Ours() || anyCovers(ttyPackages, p.Name()) {
			continue
		}

		eachFile(t, p, func(fset *token.FileSet, file *ast.File) {
			ast.Inspect(file, func(n ast.Node) bool {
				s, ok := n.(*ast.SelectorExpr)
				if !ok {
					return true
				}
				x, ok := s.X.(*ast.Ident)
				if ok && x.Name == "unix" && (strings.HasPrefix(s.Sel.Name, "TIOC") || strings.HasPrefix(s.Sel.Name, "TCGET") || strings.HasPrefix(s.Sel.Name, "TCSET")) {
					t.Errorf("%s: unix.%s: terminals belong to %s", fset.Position(s.Pos()), s.Sel.Name, strings.Join(ttyPackages, ", "))
				}
				return true
			})
		})
	}
}

// Every package must have a meaningful name, one package comment, and a comment on each exported name.
func TestArchDocumented(t *testing.T) {
	for _, p := range gosource.Packages(t) {
		if !p.Ours() {
			continue
		}
		if slices.Contains([]string{"util", "helpers", "common", "types", "misc"}, filepath.Base(p.ImportPath)) {
			t.Errorf("%s: the name says nothing", p.Name())
		}

		var comments []string
		eachFile(t, p, func(fset *token.FileSet, file *ast.File) {
			if file.Doc != nil {
				comments = append(comments, fset.Position(file.Package).Filename)
				want := "Package " + file.Name.Name
				if file.Name.Name == "main" {
					want = "Command " + filepath.Base(p.ImportPath)
				}
				if first, _, _ := strings.Cut(file.Doc.Text(), "\n"); !strings.HasPrefix(first, want) {
					t.Errorf("%s: the package comment begins %q, not %q", fset.Position(file.Package), first, want)
				}
			}

			for _, name := range undocumented(file) {
				t.Errorf("%s: %s is exported and has no comment", fset.Position(name.Pos()), name.Name)
			}
		})

		if len(p.GoFiles) > 0 && len(comments) != 1 {
			t.Errorf("%s has %d package comments, want one: %v", p.Name(), len(comments), comments)
		}
	}
}

// undocumented returns the exported names in a file that have no comment. A comment on a group of declarations
// counts for all of them.
func undocumented(file *ast.File) []*ast.Ident {
	var names []*ast.Ident
	note := func(name *ast.Ident, comments ...*ast.CommentGroup) {
		// Package errors documents these two methods.
		if name.Name == "Error" || name.Name == "Unwrap" {
			return
		}
		if name.IsExported() && !slices.ContainsFunc(comments, func(c *ast.CommentGroup) bool { return c != nil }) {
			names = append(names, name)
		}
	}

	for _, d := range file.Decls {
		switch d := d.(type) {
		case *ast.FuncDecl:
			if d.Recv == nil || receiver(d.Recv.List[0].Type).IsExported() {
				note(d.Name, d.Doc)
			}
		case *ast.GenDecl:
			for _, s := range d.Specs {
				switch s := s.(type) {
				case *ast.TypeSpec:
					note(s.Name, s.Doc, d.Doc, s.Comment)
				case *ast.ValueSpec:
					for _, name := range s.Names {
						note(name, s.Doc, d.Doc, s.Comment)
					}
				}
			}
		}
	}
	return names
}

// receiver returns the type name T of a method receiver such as *T, T[P] or *T[P].
func receiver(e ast.Expr) *ast.Ident {
	switch e := e.(type) {
	case *ast.StarExpr:
		return receiver(e.X)
	case *ast.IndexExpr:
		return receiver(e.X)
	case *ast.IndexListExpr:
		return receiver(e.X)
	case *ast.Ident:
		return e
	}
	return ast.NewIdent("_")
}

// eachFile parses each non-test file of a package, and calls visit with it.
func eachFile(t *testing.T, p gosource.Listed, visit func(*token.FileSet, *ast.File)) {
	t.Helper()
	for _, name := range p.GoFiles {
		fset := token.NewFileSet()
		file, err := parser.ParseFile(fset, filepath.Join(p.Dir, name), nil, parser.ParseComments)
		if err != nil {
			t.Fatal(err)
		}
		visit(fset, file)
	}
}
