package tests

import (
	"bytes"
	"fmt"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"go.yaml.in/yaml/v3"

	"github.com/serialspan/serialspan/tests/internal/lab"
)

// TestManifestWebSocket: the Ingress leads to the agent of the named node, and no other agent
// announces the URL.
func TestManifestWebSocket(t *testing.T) {
	t.Parallel()
	lab.NeedTools(t, "helm")
	render := func(values string) ([]byte, error) {
		return exec.Command("helm", "template", "serialspan", filepath.Join(lab.Root(t), "deploy", "helm", "serialspan"), "--set", values).CombinedOutput()
	}
	const on = "websocket.node=cloud,websocket.host=hub.example.net"
	out, err := render(on + ",websocket.port=9443,websocket.ingress.className=nginx")
	if err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	specs := map[string]string{} // as fmt prints them, which sorts the keys
	for d := yaml.NewDecoder(bytes.NewReader(out)); ; {
		var object struct {
			Kind     string
			Metadata struct{ Name string }
			Spec     any
		}
		if d.Decode(&object) != nil {
			break
		}
		specs[object.Kind+"/"+object.Metadata.Name] = fmt.Sprint(object.Spec)
	}
	const labels = "map[serialspan.io/part:agent serialspan.io/websocket:true]"
	for object, wanted := range map[string][]string{
		"Ingress/serialspan-websocket": {"host:hub.example.net", "path:/serialspan", "name:serialspan-websocket port:map[name:websocket]", "ingressClassName:nginx"},
		"Service/serialspan-websocket": {"selector:" + labels, "name:websocket port:80 targetPort:9443"},
		"DaemonSet/agent":              {"key:metadata.name operator:NotIn values:[cloud]"},
		"DaemonSet/agent-websocket": {
			"labels:" + labels, "key:metadata.name operator:In values:[cloud]",
			"SERIALSPAN_MESH_WEBSOCKET_LISTEN value::9443", "SERIALSPAN_MESH_WEBSOCKET_URL value:wss://hub.example.net/serialspan",
		},
	} {
		for _, want := range wanted {
			if !strings.Contains(specs[object], want) {
				t.Errorf("%s lacks %q: %s", object, want, specs[object])
			}
		}
	}
	if others := specs["DaemonSet/agent"]; strings.Contains(strings.ToLower(others), "websocket") {
		t.Errorf("the agents of other nodes know of the WebSocket: %s", others)
	}

	for values, want := range map[string]string{
		"websocket.node=cloud":                             "needs websocket.host",
		"websocket.host=hub.example.net":                   "needs websocket.node",
		on + ",agent.enabled=false":                        "needs the chart's agents",
		on + ",websocket.path=/" + strings.Repeat("x", 35): "has 57 bytes",
	} {
		if out, err := render(values); err == nil || !strings.Contains(string(out), want) {
			t.Errorf("%s: %v, want an error with %q", values, err, want)
		}
	}
}
