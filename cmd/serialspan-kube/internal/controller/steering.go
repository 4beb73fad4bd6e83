package controller

import (
	"context"
	"fmt"

	core "k8s.io/api/core/v1"
	resource "k8s.io/api/resource/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/dynamic-resource-allocation/resourceslice"

	"github.com/serialspan/serialspan/cmd/serialspan-kube/internal/serialdevice"
)

// steering makes the scheduler choose a node that a device's allow list admits. All devices stay in one pool: if a
// device that is in use changed its pool, the scheduler would give it to a second pod. Only the loop in Run uses it.
type steering struct {
	isProbed    bool
	isSupported bool // Kubernetes has the feature DRAPartitionableDevices
}

// steer gives each device in the pool its own node selector, if an allow list excludes a node. Without support in
// Kubernetes it changes nothing, and the plugin refuses a misplaced pod.
func (c *Controller) steer(ctx context.Context, pool *resourceslice.Pool, devices []serialdevice.SerialDevice) error {
	hosts, limits := c.hosts.All(), map[string][]core.NodeSelectorRequirement{}
	for _, d := range devices {
		if limit := allowedNodes(d, hosts); limit != nil {
			limits[d.Name] = limit
		}
	}
	if len(limits) == 0 {
		return nil
	}
	if err := c.probeSteering(ctx); err != nil || !c.steering.isSupported {
		return err
	}

	for i, slice := range pool.Slices {
		pool.Slices[i].PerDeviceNodeSelection = new(true)
		for j, d := range slice.Devices {
			term := core.NodeSelectorTerm{MatchFields: limits[d.Name]}
			if pool.NodeSelector != nil {
				term.MatchExpressions = pool.NodeSelector.NodeSelectorTerms[0].MatchExpressions
			}
			if len(term.MatchFields)+len(term.MatchExpressions) == 0 {
				slice.Devices[j].AllNodes = new(true)
			} else {
				slice.Devices[j].NodeSelector = &core.NodeSelector{NodeSelectorTerms: []core.NodeSelectorTerm{term}}
			}
		}
	}
	pool.AllNodes, pool.NodeSelector = false, nil
	return nil
}

// allowedNodes returns the requirements that select the nodes which may open d, or nil if all may. A slice allows
// only one term, and a requirement only one name, so several nodes are selected by excluding the others.
func allowedNodes(d serialdevice.SerialDevice, hosts serialdevice.Hosts) (all []core.NodeSelectorRequirement) {
	if !d.IsDeclared() {
		return nil
	}
	named := func(operator core.NodeSelectorOperator, node string) core.NodeSelectorRequirement {
		return core.NodeSelectorRequirement{Key: metav1.ObjectNameField, Operator: operator, Values: []string{node}}
	}

	var allowed, refused []string
	for _, node := range hosts.Names() {
		if d.Allows(hosts[node].NodeID, hosts) {
			allowed = append(allowed, node)
		} else {
			refused = append(refused, node)
		}
	}

	switch {
	case len(refused) == 0:
		return nil
	case len(allowed) == 0:
		return append(all, named(core.NodeSelectorOpIn, refused[0]), named(core.NodeSelectorOpNotIn, refused[0]))
	case len(allowed) == 1:
		return append(all, named(core.NodeSelectorOpIn, allowed[0]))
	}
	for _, node := range refused {
		all = append(all, named(core.NodeSelectorOpNotIn, node))
	}
	return all
}

// probeSteering finds out with a dry run whether Kubernetes accepts node selectors for single devices. Without that
// feature, the whole slice would be invalid.
func (c *Controller) probeSteering(ctx context.Context) error {
	if c.steering.isProbed {
		return nil
	}

	made, err := c.API.ResourceV1().ResourceSlices().Create(ctx, &resource.ResourceSlice{
		ObjectMeta: metav1.ObjectMeta{GenerateName: "serialspan-probe-"},
		Spec: resource.ResourceSliceSpec{
			Driver: serialdevice.Domain, Pool: resource.ResourcePool{Name: "probe", ResourceSliceCount: 1},
			PerDeviceNodeSelection: new(true), Devices: []resource.Device{{Name: "probe", AllNodes: new(true)}},
		},
	}, metav1.CreateOptions{DryRun: []string{metav1.DryRunAll}})
	if err != nil && !apierrors.IsInvalid(err) {
		return fmt.Errorf("detect Kubernetes features: %w", err)
	}
	c.steering = steering{isProbed: true, isSupported: err == nil && made.Spec.PerDeviceNodeSelection != nil}
	return nil
}
