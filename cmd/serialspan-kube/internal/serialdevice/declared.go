package serialdevice

import (
	"encoding/json"
	"errors"
	"slices"
	"strings"

	"k8s.io/apimachinery/pkg/runtime"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/bridge/profile"
)

// The keys of Spec.Rule that list hosts.
const (
	keyAllow     = "allow"
	keyAllowRead = "allow_read"
	keyStandby   = "standby"
)

// IsDeclared reports whether the SerialDevice has a rule.
func (d SerialDevice) IsDeclared() bool { return d.Spec.Rule != nil }

// Source is how an agent's messages name the rule.
func (d SerialDevice) Source() string { return "SerialDevice " + d.Name + ": spec.rule" }

// DeviceOfSource returns the name of the SerialDevice if text begins with its Source, and otherwise "".
func DeviceOfSource(text string) string {
	rest, hasKind := strings.CutPrefix(text, "SerialDevice ")
	name, _, hasKey := strings.Cut(rest, ": spec.rule")
	if !hasKind || !hasKey {
		return ""
	}
	return name
}

// hostsAt returns the list of hosts at a key of the rule. isList is false if the key is missing or has a different type.
func (d SerialDevice) hostsAt(key string) (list []string, isList bool) {
	items, isList := d.Spec.Rule[key].([]any)
	for _, item := range items {
		text, _ := item.(string)
		list = append(list, text)
	}
	return list, isList
}

// CheckNode returns an error if a gateway's rule would make every node connect to it. The API server cannot check
// that, because standby has several types.
func (d SerialDevice) CheckNode() error {
	trusted, _ := d.hostsAt(keyStandby)
	if d.Spec.Node == "" && d.Spec.Rule["connect"] != nil && d.Spec.Rule[keyStandby] != true && len(trusted) == 0 {
		return errors.New("all nodes would connect to the gateway at once; set spec.node, or add standby: true to spec.rule")
	}
	return nil
}

// IsFor reports whether the agent of a Node gets the rule.
func (d SerialDevice) IsFor(node string) bool {
	return d.IsDeclared() && (d.Spec.Node == node || (d.Spec.Node == "" && d.CheckNode() == nil))
}

// Declaration returns the rule for an agent, with NodeIDs instead of the names of Nodes.
func (d SerialDevice) Declaration(hosts Hosts) client.Declaration {
	rule := runtime.DeepCopyJSON(d.Spec.Rule)
	for _, key := range []string{keyAllow, keyAllowRead, keyStandby} {
		list, isList := d.hostsAt(key)
		resolved, _ := hosts.Resolve(list)
		switch {
		case !isList:
		case len(resolved) > 0 || key == keyStandby: // the agent refuses an empty standby list
			rule[key] = append([]string{}, resolved...)
		default:
			rule[key] = []string{wordNone}
		}
	}

	// kubectl reads YAML 1.1, in which the key "on" is a boolean.
	if rs485, _ := rule["rs485"].(map[string]any); rs485["true"] != nil {
		rs485["on"] = rs485["true"]
		delete(rs485, "true")
	}

	text, _ := json.Marshal(rule) // it came from JSON
	return client.Declaration{Name: d.Name, Source: d.Source(), Rule: text, IsRestricted: len(d.Spec.Namespaces) > 0}
}

// UnknownNodes returns the names in the rule's lists of hosts that have no SerialHost.
func (d SerialDevice) UnknownNodes(hosts Hosts) (all []string) {
	for _, key := range []string{keyAllow, keyAllowRead, keyStandby} {
		list, _ := d.hostsAt(key)
		_, unknown := hosts.Resolve(list)
		all = append(all, unknown...)
	}
	slices.Sort(all)
	return slices.Compact(all)
}

// Allows reports whether the rule lets the member with this NodeID open the device. It does not know the
// devices.default_allow of the device's host.
func (d SerialDevice) Allows(nodeID string, hosts Hosts) bool {
	list, isList := d.hostsAt(keyAllow)
	resolved, _ := hosts.Resolve(list)
	return !isList || slices.Contains(resolved, wordAll) || slices.Contains(resolved, nodeID)
}

// Admits reports whether pods of a namespace may have the device.
func (d SerialDevice) Admits(namespace string) bool {
	return len(d.Spec.Namespaces) == 0 || slices.Contains(d.Spec.Namespaces, namespace)
}

// Declares reports whether e, which has the name of d, is hardware that the rule describes. Any member can take any
// host name, so e counts only if the SerialHost of the right Node has its NodeID.
func (d SerialDevice) Declares(e client.Device, hosts Hosts) bool {
	isVouched := false
	for name, h := range hosts {
		isVouched = isVouched || (h.NodeID == e.NodeID.String() && d.IsFor(name))
	}

	// Without a node, only the serial number identifies a stick. The one in use stays when a twin appears.
	isGateway := profile.IsGateway(e.Hardware.Path)
	isIdentified := d.Spec.Node != "" || isGateway || e.HasUniqueSerial() || e.NodeID.String() == d.Status.NodeID

	// An agent that uses the rule has matched the stick itself, perhaps with the rule's last valid version.
	return isVouched && isIdentified && (e.IsDeclared || d.matches(e))
}

// matches compares the rule with a device that its host's own configuration publishes.
func (d SerialDevice) matches(e client.Device) bool {
	connect, _ := d.Spec.Rule["connect"].(string)
	if g, err := profile.ParseGateway(connect); err == nil {
		return e.Hardware.Path == g.String()
	}

	var m profile.Match
	text, _ := json.Marshal(d.Spec.Rule["match"])
	_ = json.Unmarshal(text, &m) // the API server has checked the types

	// The registry has only these facts in full.
	m = profile.Match{VID: m.VID, PID: m.PID, Serial: m.Serial, Port: m.Port, Path: m.Path, Interface: m.Interface}
	m.Interface, _, _ = strings.Cut(m.Interface, ".")
	e.Hardware.Interface, _, _ = strings.Cut(e.Hardware.Interface, ".")
	return m.Matches(profile.Candidate{Path: e.Hardware.Path, Hardware: e.Hardware})
}
