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

func TestSettingsAreStrongest(t *testing.T) {
	t.Setenv("SERIALSPAN_NODE_NAME", "fromenv")
	file := filepath.Join(t.TempDir(), "serialspan.yaml")
	if err := os.WriteFile(file, []byte("node: {name: fromfile}"), 0o644); err != nil {
		t.Fatal(err)
	}
	config, err := configs.Load(file, configs.Setting{Source: "flag --set", Key: "node.name", Value: "fromflag"},
		configs.Setting{Source: "flag --set", Key: "cluster.join", Value: "a,b"})
	if err != nil || config.Node.Name != "fromflag" || len(config.Cluster.Join) != 2 {
		t.Errorf("have %+v, %v", config, err)
	}
	_, err = configs.Load(file, configs.Setting{Source: "flag --set", Key: "node.nam", Value: "x"},
		configs.Setting{Source: "flag --set", Key: "log.level", Value: "loud"})
	want := []string{
		`flag --set: node.nam: unknown key; did you mean "node.name"?`,
		`flag --set: log.level: "loud" is not supported; use one of: debug, info, warn, error`,
	}
	if have := problems(err); !reflect.DeepEqual(have, want) {
		t.Errorf("have\n  %s", strings.Join(have, "\n  "))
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
			t.Errorf("%s: have %q, want %q", key, have, want)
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
		t.Errorf("from itself: %v", have)
	}
	if have, want := before.Differences(after), []string{"node.labels", "attachments", "log.level"}; !reflect.DeepEqual(have, want) {
		t.Errorf("have %v, want %v", have, want)
	}
}

func TestMember(t *testing.T) {
	server := identity.FromSeed([32]byte{1}).ID()
	cluster := configs.Cluster{Nodes: map[string]string{"server": server.String()}}
	for _, word := range []string{"server", server.String()} {
		if have, err := cluster.Member(word); err != nil || have != server {
			t.Errorf("%s: %v, %v", word, have, err)
		}
	}
	if _, err := cluster.Member("attic"); err == nil {
		t.Error("a name that is not listed is a member")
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
		t.Errorf("have %v, %v", have, err)
	}
	if _, err := config.Cluster.Members([]string{"server", "attic"}); err == nil {
		t.Error("a name that is not listed is a member")
	}
}

func TestAge(t *testing.T) {
	for text, want := range map[string]configs.Age{"off": configs.AgeOff, "1.5s": configs.Age(1500 * time.Millisecond)} {
		var have configs.Age
		if err := have.UnmarshalText([]byte(text)); err != nil || have != want || have.String() != text {
			t.Errorf("%s: %v, %v", text, have, err)
		}
	}
	for _, text := range []string{"", "0", "-1s", "25h", "on"} {
		if err := new(configs.Age).UnmarshalText([]byte(text)); err == nil {
			t.Errorf("%q is an age", text)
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
			t.Errorf("%s: shared %t", test.link, !test.shared)
		}
	}
}

// Token creates the token file if it is missing, and rejects a token that is too short.
func TestToken(t *testing.T) {
	h := configs.HTTP{TokenFile: filepath.Join(t.TempDir(), "http.token")}
	made, err := h.Token()
	if err != nil || len(made) < 16 {
		t.Fatalf("%q, %v", made, err)
	}
	if info, err := os.Stat(h.TokenFile); err != nil || info.Mode().Perm() != 0o600 {
		t.Errorf("%v, %v", info, err)
	}
	if again, err := h.Token(); err != nil || again != made {
		t.Errorf("%q, %v; before %q", again, err, made)
	}
	if err := os.WriteFile(h.TokenFile, []byte("1234"), 0o600); err != nil {
		t.Fatal(err)
	}
	if _, err := h.Token(); err == nil || !strings.Contains(err.Error(), "at least 16") {
		t.Error(err)
	}
}
