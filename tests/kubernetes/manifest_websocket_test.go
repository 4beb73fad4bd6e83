package kubernetes

import (
	"bytes"
	"fmt"
	"io"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"go.yaml.in/yaml/v3"

	"github.com/serialspan/serialspan/tests/internal/lab"
)

// TestManifestWebSocket checks that the Ingress or HTTPRoute routes to the agent on websocket.node, and that no
// other agent announces the URL. Incomplete or invalid values must be rejected.
func TestManifestWebSocket(t *testing.T) {
	t.Parallel()
	lab.NeedTools(t, "helm")
	render := func(values string) ([]byte, error) {
		return exec.Command("helm", "template", "serialspan", filepath.Join(lab.Root(t), "deploy", "helm", "serialspan"), "--set", values).CombinedOutput()
	}
	const on = "websocket.node=cloud,websocket.host=hub.example.net"
	specsOf := func(values string) map[string]string {
		out, err := render(values)
		if err != nil {
			t.Fatalf("helm template --set %s: %v\n%s", values, err, out)
		}
		return printedSpecs(t, out)
	}

	specs := specsOf(on + ",websocket.port=9443,websocket.ingress.className=nginx")
	const labels = "serialspan.io/part:agent serialspan.io/websocket:true]"
	for object, wanted := range map[string][]string{
		"Ingress/serialspan-websocket": {"host:hub.example.net", "path:/serialspan", "name:serialspan-websocket port:map[name:websocket]", "ingressClassName:nginx"},
		"Service/serialspan-websocket": {"selector:map[" + labels, "name:websocket port:80 targetPort:9443"},
		"DaemonSet/agent":              {"key:metadata.name operator:NotIn values:[cloud]"},
		"DaemonSet/agent-websocket": {
			"app.kubernetes.io/name:serialspan " + labels, "key:metadata.name operator:In values:[cloud]",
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
		t.Errorf("DaemonSet/agent: want no WebSocket settings, got %s", others)
	}

	if route := specs["HTTPRoute/serialspan-websocket"]; route != "" {
		t.Errorf("HTTPRoute without a Gateway: got %s, want none", route)
	}

	const gateway = "websocket.httpRoute.parentRefs[0].name=external,websocket.httpRoute.parentRefs[0].namespace=network"
	specs = specsOf(on + ",websocket.path=/hub,websocket.ingress.enabled=false," + gateway)
	for object, want := range map[string]string{
		"HTTPRoute/serialspan-websocket": "map[hostnames:[hub.example.net] parentRefs:[map[group:gateway.networking.k8s.io kind:Gateway name:external namespace:network]] " +
			"rules:[map[backendRefs:[map[group: kind:Service name:serialspan-websocket port:80 weight:1]] matches:[map[path:map[type:PathPrefix value:/hub]]]]]]",
		"Service/serialspan-websocket": "map[ports:[map[appProtocol:kubernetes.io/ws name:websocket port:80 targetPort:8443]] publishNotReadyAddresses:true selector:map[" + labels + "]",
		"Ingress/serialspan-websocket": "",
	} {
		if specs[object] != want {
			t.Errorf("with a Gateway %s is %q, want %q", object, specs[object], want)
		}
	}

	const terms = ",agent.affinity.nodeAffinity.requiredDuringSchedulingIgnoredDuringExecution.nodeSelectorTerms"
	for values, want := range map[string]string{
		"":                     "Terms:[map[matchExpressions:[map[key:extensions.talos.dev/serialspan operator:DoesNotExist]] matchFields:[NODE]]]",
		",agent.affinity=null": "Terms:[map[matchFields:[NODE]]]",
		terms + "[0].matchExpressions[0].key=a" + terms + "[1].matchFields[0].key=b,agent.affinity.podAffinity.c=d": "Terms:[map[matchExpressions:[map[key:a]] matchFields:[NODE]] map[matchFields:[map[key:b] NODE]]]]] podAffinity:map[c:d]",
	} {
		specs := specsOf(on + values)
		for object, operator := range map[string]string{"DaemonSet/agent": "NotIn", "DaemonSet/agent-websocket": "In"} {
			want := strings.ReplaceAll(want, "NODE", "map[key:metadata.name operator:"+operator+" values:[cloud]]")
			if !strings.Contains(specs[object], want) {
				t.Errorf("with %q %s lacks %q: %s", values, object, want, specs[object])
			}
		}
	}

	for values, want := range map[string]string{
		"websocket.node=cloud":           "needs websocket.host",
		"websocket.host=hub.example.net": "needs websocket.node",
		gateway:                          "httpRoute needs websocket.node",
		on + ",agent.enabled=false":      "needs the chart's agents",
		on + ",websocket.path=/" + strings.Repeat("x", 35): "has 57 bytes",
	} {
		if out, err := render(values); err == nil || !strings.Contains(string(out), want) {
			t.Errorf("helm template --set %s: got %v, want an error with %q", values, err, want)
		}
	}
}

// printedSpecs returns each object's spec, keyed by "KIND/NAME". It formats the specs with fmt.Sprint, which sorts
// map keys.
func printedSpecs(t *testing.T, manifest []byte) map[string]string {
	specs := map[string]string{}
	for d := yaml.NewDecoder(bytes.NewReader(manifest)); ; {
		var object struct {
			Kind     string
			Metadata struct{ Name string }
			Spec     any
		}
		if err := d.Decode(&object); err == io.EOF {
			return specs
		} else if err != nil {
			t.Fatal(err)
		}
		specs[object.Kind+"/"+object.Metadata.Name] = fmt.Sprint(object.Spec)
	}
}
