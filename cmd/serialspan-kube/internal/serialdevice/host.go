package serialdevice

import (
	"context"
	"maps"
	"slices"
	"strings"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/client-go/dynamic"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/mesh/identity"
)

// The kind SerialHost, and its address in the API.
var (
	HostKind     = schema.GroupVersionKind{Group: Domain, Version: "v1alpha1", Kind: "SerialHost"}
	HostResource = schema.GroupVersionResource{Group: Domain, Version: "v1alpha1", Resource: "serialhosts"}
)

// Host is a SerialHost. It has the name of a Node, and only the plugin on that Node may write it.
type Host struct {
	metav1.TypeMeta   `json:",inline"`
	metav1.ObjectMeta `json:"metadata"`

	Status HostStatus `json:"status"`
}

// HostStatus describes the agent of a Node.
type HostStatus struct {
	// NodeID stays while the agent is down. Otherwise each restart would change the allow lists on other nodes.
	NodeID string `json:"nodeID"`
	// PreviousNodeIDs are the identities that the node had before it lost its state, the newest first.
	PreviousNodeIDs []string      `json:"previousNodeIDs,omitempty"`
	Version         string        `json:"version"`
	Members         int64         `json:"members"` // how many are online, including this one
	Codes           string        `json:"codes"`   // the codes of Problems with commas, for kubectl's column
	Problems        []HostProblem `json:"problems,omitempty"`
	Unpublished     []HostPort    `json:"unpublished,omitempty"`
}

// HostProblem is a problem of a Node's agent or plugin.
type HostProblem struct {
	Code    string `json:"code"`
	Device  string `json:"device,omitempty"` // set if the problem is about the rule or the pod of a SerialDevice
	Message string `json:"message"`
}

// The codes of the problems that the plugin itself reports.
const (
	CodeNoAgent       = "no-agent"        // the agent is not running
	CodeNotDeclared   = "not-declared"    // the agent has refused the list of declarations
	CodePodNotAllowed = "pod-not-allowed" // a pod has a device whose allow list lacks this node
)

// HostPort is a serial port that a Node does not publish.
type HostPort struct {
	Match   string `json:"match"` // for spec.rule.match, in YAML
	Product string `json:"product,omitempty"`
	Reason  string `json:"reason"`
}

// Hosts holds the status of each SerialHost, by name.
type Hosts map[string]HostStatus

// HostStore has the present state of all SerialHosts. The zero value has none, and is complete.
type HostStore struct{ store Store }

// StartHosts is like Start, but for SerialHosts.
func StartHosts(ctx context.Context, api dynamic.Interface, changed func()) (HostStore, error) {
	s, err := start(ctx, api, HostResource, changed)
	return HostStore{s}, err
}

// HasAll reports whether the API server has listed the SerialHosts.
func (s HostStore) HasAll() bool { return s.store.informer == nil || s.store.HasAll() }

// All returns the SerialHosts. The caller may change the map.
func (s HostStore) All() Hosts {
	all := Hosts{}
	if s.store.informer == nil {
		return all
	}

	for _, object := range s.store.informer.GetStore().List() {
		var h Host
		if runtime.DefaultUnstructuredConverter.FromUnstructured(object.(*unstructured.Unstructured).Object, &h) == nil {
			all[h.Name] = h.Status
		}
	}
	return all
}

// Names returns the sorted names of the SerialHosts.
func (all Hosts) Names() []string { return slices.Sorted(maps.Keys(all)) }

// The keywords of a list of hosts.
const (
	wordAll  = "all"
	wordNone = "none"
)

// Resolve replaces the names of Nodes in a list of hosts with their NodeIDs. It keeps NodeIDs, and the keywords all and
// none. A name without a SerialHost is returned in unknown instead, so it admits nobody.
func (all Hosts) Resolve(list []string) (resolved, unknown []string) {
	for _, item := range list {
		id, err := identity.ParseNodeID(item)
		switch {
		case err == nil: // before the names, so that no Node can take the place of a listed member
			resolved = append(resolved, id.String())
		case all[item].NodeID != "":
			resolved = append(resolved, all[item].NodeID)
		case strings.EqualFold(item, wordAll), strings.EqualFold(item, wordNone):
			resolved = append(resolved, strings.ToLower(item))
		default:
			unknown = append(unknown, item)
		}
	}
	return resolved, unknown
}

// Replaced returns the previous identities of the nodes, except those that a node has now.
func (all Hosts) Replaced() (replaced []client.Replacement) {
	isCurrent := map[string]bool{}
	for _, h := range all {
		isCurrent[h.NodeID] = true
	}

	for _, name := range all.Names() {
		current, errCurrent := identity.ParseNodeID(all[name].NodeID)
		for _, text := range all[name].PreviousNodeIDs {
			previous, err := identity.ParseNodeID(text)
			if errCurrent == nil && err == nil && !isCurrent[text] {
				replaced = append(replaced, client.Replacement{Previous: previous, Current: current})
			}
		}
	}
	return replaced
}
