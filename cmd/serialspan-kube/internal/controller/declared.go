package controller

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/cmd/serialspan-kube/internal/serialdevice"
)

// The reasons of the condition Free, and of an event, while a pod has a device that it should not have.
const (
	reasonNotListed  = "NotListed"  // spec.namespaces lacks the pod's namespace; the pod keeps the device
	reasonNotAllowed = "NotAllowed" // allow lacks the pod's node, so the device's host refuses the pod
)

// errNoHosts delays the writes: without the SerialHosts, every declared device would seem to be gone.
var errNoHosts = errors.New("list SerialHosts: the API server has not responded, or the chart is older than the image")

// accept does for a declared device what a person does for others: it sets Spec.Hardware to the stick that is meant.
// It also leaves out the sticks that only have the name.
func accept(p pair, hosts serialdevice.Hosts) pair {
	p.strangers = slices.DeleteFunc(serialdevice.Plugged(p.named), func(e client.Device) bool { return p.Declares(e, hosts) })
	p.named = slices.DeleteFunc(slices.Clone(p.named), func(e client.Device) bool { return !p.Declares(e, hosts) })

	plugged := serialdevice.Plugged(p.named)
	if _, ok := p.Choose(plugged); !ok && len(plugged) == 1 {
		p.Spec.Hardware = toAccept(plugged[0], p.named)
	}
	return p
}

// appliedOf returns the condition Applied, or nil if there is no rule or it is in force.
func appliedOf(p pair, hosts serialdevice.Hosts) []metav1.Condition {
	if !p.IsDeclared() {
		return nil
	}

	var texts []string
	if err := p.CheckNode(); err != nil {
		texts = append(texts, err.Error())
	}
	if _, exists := hosts[p.Spec.Node]; !exists && p.Spec.Node != "" {
		texts = append(texts, fmt.Sprintf("there is no SerialHost %q; correct spec.node, or check the plugin on that node", p.Spec.Node))
	}
	for _, name := range p.UnknownNodes(hosts) {
		texts = append(texts, fmt.Sprintf("spec.rule lists %q, which is neither a NodeID nor a SerialHost; see: kubectl get serialhosts", name))
	}
	texts = append(texts, stickProblems(p)...)

	for _, name := range hosts.Names() {
		for _, problem := range hosts[name].Problems {
			isAboutRule := problem.Device == p.Name && problem.Code != serialdevice.CodePodNotAllowed
			if p.IsFor(name) && (isAboutRule || problem.Code == serialdevice.CodeNotDeclared) {
				texts = append(texts, "node "+name+": "+problem.Message)
			}
		}
	}

	if len(texts) == 0 {
		return nil
	}
	message := strings.Join(texts[:min(len(texts), mostListed)], "\n")
	return []metav1.Condition{{Type: serialdevice.Applied, Status: metav1.ConditionFalse, Reason: "NotApplied", Message: message}}
}

// stickProblems explains why a stick that has the name of a declared device does not follow its rule.
func stickProblems(p pair) (texts []string) {
	for _, e := range serialdevice.Plugged(p.named) {
		if !e.IsDeclared {
			texts = append(texts, "the configuration of host "+e.Node+" publishes the device, so spec.rule has no effect; remove the rule there")
		}
	}

	for _, e := range p.strangers {
		switch {
		case len(serialdevice.Plugged(p.named)) > 0:
		case e.IsDeclared && p.Spec.Node == "" && !e.HasUniqueSerial():
			texts = append(texts, "the serial number of the stick at "+e.Node+" is not unique; set spec.node")
		case !e.IsDeclared:
			texts = append(texts, "host "+e.Node+" publishes a different stick with this name, which no pod gets; rename it there")
		}
	}
	return texts
}

// withHolderProblem changes the condition Free if the pod that has the device breaks a restriction.
func withHolderProblem(free metav1.Condition, d serialdevice.SerialDevice, namespace, pod string, hosts serialdevice.Hosts) metav1.Condition {
	for _, name := range hosts.Names() {
		isRefused := func(p serialdevice.HostProblem) bool {
			return p.Code == serialdevice.CodePodNotAllowed && p.Device == d.Name
		}
		if slices.ContainsFunc(hosts[name].Problems, isRefused) {
			free.Reason = reasonNotAllowed
			free.Message = fmt.Sprintf("used by %s/%s, whose node %s is not in spec.rule.allow, so it cannot open the device; "+
				"add the node, or delete that pod", namespace, pod, name)
			return free
		}
	}

	if !d.Admits(namespace) {
		free.Reason = reasonNotListed
		free.Message = fmt.Sprintf("used by %s/%s, whose namespace is not in spec.namespaces; add the namespace, or delete that pod", namespace, pod)
	}
	return free
}

// restrictions remembers the last Spec.Namespaces of each SerialDevice. The controller creates a deleted object
// again while its device is published, and that must not lift its restriction. Only the loop in Run uses it.
type restrictions map[string][]string

// note records the restrictions of the existing objects, and keeps those of deleted ones.
func (r restrictions) note(known []serialdevice.SerialDevice) {
	for _, d := range known {
		if r[d.Name] = d.Spec.Namespaces; len(d.Spec.Namespaces) == 0 {
			delete(r, d.Name)
		}
	}
}

// namespacesOfNew returns Spec.Namespaces for a SerialDevice that the controller is about to create.
func (c *Controller) namespacesOfNew(p pair, known []serialdevice.SerialDevice) []string {
	choices := [][]string{c.restrictions[p.Name], inheritedNamespaces(known, p.named), c.DefaultNamespaces}
	at := slices.IndexFunc(choices, func(list []string) bool { return len(list) > 0 })
	return choices[max(at, 0)]
}

// disown removes the owner that releases up to 0.12.0 have set. With it, an uninstall would delete the object.
func (c *Controller) disown(ctx context.Context, d serialdevice.SerialDevice) error {
	others := slices.DeleteFunc(slices.Clone(d.OwnerReferences), func(o metav1.OwnerReference) bool { return o.UID == c.owner.UID })
	if len(others) == len(d.OwnerReferences) {
		return nil
	}
	return c.patch(ctx, d, map[string]any{"metadata": map[string]any{"ownerReferences": others}})
}
