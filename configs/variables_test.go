package configs_test

import (
	"os"
	"regexp"
	"strings"
	"testing"

	"github.com/serialspan/serialspan/configs"
)

func TestMisspeltVariables(t *testing.T) {
	for name, meant := range map[string]string{
		"SERIALSPAN_CLUSTER_JION":   "SERIALSPAN_CLUSTER_JOIN",
		"SERIALSPAN_CLUSTER_ADMIN":  "SERIALSPAN_CLUSTER_ADMINS",
		"SERIALSPAN_SECERT":         "SERIALSPAN_SECRET",
		"SERIALSPAN_CLUSTER_SECRET": "SERIALSPAN_SECRET",
		"SERIALSPAN_JOIN":           "SERIALSPAN_CLUSTER_JOIN",
		"SERIALSPAN_HTTP_TOKEN":     "SERIALSPAN_HTTP_TOKEN_FILE",
		"SERIAL_SPAN_NODE_NAME":     "SERIALSPAN_NODE_NAME",
		"serialspan_node_name":      "SERIALSPAN_NODE_NAME",
	} {
		t.Run(name, func(t *testing.T) {
			t.Setenv(name, "hunter2")
			notes := configs.VariableNotes()
			if len(notes) != 1 || notes[0].Object != "environment "+name || !strings.Contains(notes[0].Next, meant+",") {
				t.Fatalf("the notes are %q, want one that suggests %s", notes, meant)
			}
			if strings.Contains(notes[0].String(), "hunter2") {
				t.Errorf("the note reveals the variable's value: %s", notes[0])
			}
		})
	}
}

func TestVariablesWithoutNote(t *testing.T) {
	names := []string{"SERIALSPAN_VERSION", "SERIALSPAN_WEB_ADMIN", "SERIALSPAN_SECRET_SOURCE", "SERIALSPAN_CLUSTER_JOIN_SOURCE"}
	for _, service := range []string{"SERIALSPAN", "SERIALSPAN_HTTP", "SERIALSPAN_MESH_WEBSOCKET"} {
		for _, end := range []string{
			"SERVICE_HOST", "SERVICE_PORT", "SERVICE_PORT_CONFIG", "PORT", "PORT_80_TCP", "PORT_80_TCP_PROTO", "PORT_80_TCP_PORT", "PORT_51821_UDP_ADDR",
		} {
			names = append(names, service+"_"+end)
		}
	}

	for _, file := range []string{
		"REFERENCE.md", "../docs/development/testing.md", "../deploy/talos/service.yaml", "../deploy/container/compose.yaml",
		"../deploy/kubernetes/serialspan.yaml", "../deploy/home-assistant/serialspan/config.yaml",
	} {
		text, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		names = append(names, regexp.MustCompile(`SERIALSPAN_[A-Z_]+`).FindAllString(string(text), -1)...)
	}

	for _, name := range names {
		t.Setenv(name, "1")
	}
	if notes := configs.VariableNotes(); len(notes) > 0 {
		t.Errorf("the notes are %q, want none", notes)
	}
}
