package configs_test

import (
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/serialspan/serialspan/configs"
	"github.com/serialspan/serialspan/mesh/identity"
)

func TestFlagsOverrideEnvironmentAndFile(t *testing.T) {
	t.Setenv("SERIALSPAN_NODE_NAME", "fromenv")
	file := filepath.Join(t.TempDir(), "serialspan.yaml")
	if err := os.WriteFile(file, []byte("node: {name: fromfile}"), 0o644); err != nil {
		t.Fatal(err)
	}

	config, err := configs.Load(file, configs.Setting{Source: "flag --set", Key: "node.name", Value: "fromflag"},
		configs.Setting{Source: "flag --set", Key: "cluster.join", Value: "a,b"})
	if err != nil || config.Node.Name != "fromflag" || len(config.Cluster.Join) != 2 {
		t.Errorf("Load = %+v, %v; want the name fromflag and 2 join addresses", config, err)
	}

	_, err = configs.Load(file, configs.Setting{Source: "flag --set", Key: "node.nam", Value: "x"},
		configs.Setting{Source: "flag --set", Key: "log.level", Value: "loud"})
	want := []string{
		`flag --set: node.nam: unknown key; did you mean "node.name"?`,
		`flag --set: log.level: "loud" is not supported; use one of: debug, info, warn, error`,
	}
	if have := problems(err); !reflect.DeepEqual(have, want) {
		t.Errorf("got problems\n  %s\nwant\n  %s", strings.Join(have, "\n  "), strings.Join(want, "\n  "))
	}
}

func TestPlace(t *testing.T) {
	t.Setenv("SERIALSPAN_LOG_LEVEL", "warn")
	config, err := load(t, "# one\ndevices:\n  rules:\n    - match: {path: /dev/a}\n      name: b\n")
	if err != nil {
		t.Fatal(err)
	}
	for key, want := range map[string]string{
		"devices.rules[0].match.path": config.File + ":4: devices.rules[0].match.path",
		"devices.rules[0].hold":       config.File + ":4: devices.rules[0].hold",
		"devices.rules[0].name":       config.File + ":5: devices.rules[0].name",
		"log.level":                   "environment SERIALSPAN_LOG_LEVEL: log.level",
		"mesh.listen":                 "mesh.listen",
	} {
		if have := config.Place(key); have != want {
			t.Errorf("Place(%q) = %q, want %q", key, have, want)
		}
	}
}

func TestDifferences(t *testing.T) {
	before, err := load(t, "node: {labels: {}}\nmesh: {listen: ':1'}")
	if err != nil {
		t.Fatal(err)
	}
	after, err := load(t, "attachments: [{device: a, tcp: '127.0.0.1:1'}]\nlog: {level: warn}\nnode: {labels: {a: b}}\nmesh: {listen: ':1'}")
	if err != nil {
		t.Fatal(err)
	}
	after.Cluster.SecretFile = before.Cluster.SecretFile
	if have := before.Differences(before); have != nil {
		t.Errorf("a configuration differs from itself in %v", have)
	}
	if have, want := before.Differences(after), []string{"node.labels", "attachments", "log.level"}; !reflect.DeepEqual(have, want) {
		t.Errorf("Differences = %v, want %v", have, want)
	}
}

func TestMember(t *testing.T) {
	server := identity.FromSeed([32]byte{1}).ID()
	cluster := configs.Cluster{Nodes: map[string]string{"server": server.String()}}
	for _, word := range []string{"server", server.String()} {
		if have, err := cluster.Member(word); err != nil || have != server {
			t.Errorf("Member(%q) = %v, %v; want %v", word, have, err, server)
		}
	}
	if _, err := cluster.Member("attic"); err == nil {
		t.Error("Member accepted a name that is not in cluster.nodes")
	}
}

func TestAdmission(t *testing.T) {
	server := identity.FromSeed([32]byte{1}).ID()
	t.Setenv("SERIALSPAN_CLUSTER_ADMISSION", "allowlist")
	t.Setenv("SERIALSPAN_CLUSTER_ALLOW", "server")
	config, err := load(t, "cluster: {nodes: {server: "+server.String()+"}}")
	if err != nil {
		t.Fatal(err)
	}
	have, err := config.Cluster.Members(config.Cluster.Allow)
	if err != nil || len(have) != 1 || have[0] != server {
		t.Errorf("Members = %v, %v; want only %v", have, err, server)
	}
	if _, err := config.Cluster.Members([]string{"server", "attic"}); err == nil {
		t.Error("Members accepted a name that is not in cluster.nodes")
	}
}

func TestAge(t *testing.T) {
	for text, want := range map[string]configs.Age{"off": configs.AgeOff, "1.5s": configs.Age(1500 * time.Millisecond)} {
		var have configs.Age
		if err := have.UnmarshalText([]byte(text)); err != nil || have != want || have.String() != text {
			t.Errorf("UnmarshalText(%q) gave %v, %v; want %v, formatted like the input", text, have, err, want)
		}
	}
	for _, text := range []string{"", "0", "-1s", "25h", "on"} {
		if err := new(configs.Age).UnmarshalText([]byte(text)); err == nil {
			t.Errorf("UnmarshalText(%q) succeeded, want an error", text)
		}
	}
}

func TestLinks(t *testing.T) {
	control := configs.Control{LinkDirs: []string{"/run/serialspan/"}}
	for _, test := range []struct {
		link   string
		shared bool
	}{
		{"/etc/x", false},
		{"/run/serialspan/x", true},
		{"/run/serialspan/a/b", true},
		{"/run/serialspan-x/a", false},
		{"/run/serialspan/../x", false},
		{"/run/serialspan", false},
	} {
		if control.IsShared(test.link) != test.shared {
			t.Errorf("IsShared(%q) = %t, want %t", test.link, !test.shared, test.shared)
		}
	}
}

// Token creates the token file if it is missing, and rejects a token that is too short.
func TestToken(t *testing.T) {
	h := configs.HTTP{TokenFile: filepath.Join(t.TempDir(), "http.token")}
	made, err := h.Token()
	if err != nil || len(made) < 16 {
		t.Fatalf("Token = %q, %v; want at least 16 characters", made, err)
	}
	if info, err := os.Stat(h.TokenFile); err != nil || info.Mode().Perm() != 0o600 {
		t.Errorf("stat token file: got %v, %v; want mode 0600", info, err)
	}
	if again, err := h.Token(); err != nil || again != made {
		t.Errorf("second Token call = %q, %v; want %q", again, err, made)
	}

	if err := os.WriteFile(h.TokenFile, []byte("1234"), 0o600); err != nil {
		t.Fatal(err)
	}
	if _, err := h.Token(); err == nil || !strings.Contains(err.Error(), "at least 16") {
		t.Errorf("short token: got error %v, want one that asks for at least 16 characters", err)
	}
}
