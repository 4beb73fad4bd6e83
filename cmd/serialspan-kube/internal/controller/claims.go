package controller

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync/atomic"
	"time"

	core "k8s.io/api/core/v1"
	resource "k8s.io/api/resource/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/dynamic-resource-allocation/resourceslice"

	"github.com/serialspan/serialspan/cmd/serialspan-kube/internal/serialdevice"
)

// mostInSlice is how many devices with taints a ResourceSlice may have.
const mostInSlice = 64

// sliceWriter keeps the ResourceSlices as Update has got them last. *resourceslice.Controller is one.
type sliceWriter interface {
	Update(*resourceslice.DriverResources)
	Stop()
}

// lacks is what this Kubernetes cannot do, because it is too old or because the feature is off.
type lacks struct {
	claims bool // Dynamic Resource Allocation as a whole: before 1.34
	limits bool // limits for devices: before 1.36
	plugin bool // the chart has left it out
	taints atomic.Bool
}

// condition returns a condition that explains this to people. It is empty if nothing is missing.
func (l *lacks) condition(device string) []metav1.Condition {
	c := metav1.Condition{Type: serialdevice.Limits, Status: metav1.ConditionFalse, Reason: "TooOld"}
	switch {
	case l.claims:
		c.Message = "Kubernetes before 1.34 cannot assign devices to pods; set spec.service to reach this one over TCP"
	case l.plugin:
		c.Reason = "NoPlugin"
		c.Message = "no pod can get the device, since the chart was rendered for a Kubernetes version without claims; upgrade the chart again, and give helm template this cluster's --kube-version"
	case l.limits:
		c.Message = fmt.Sprintf("Kubernetes before 1.36 does not support resource limits for devices, and ignores spec.evict; name the DeviceClass %s.%s in a ResourceClaimTemplate", device, serialdevice.Domain)
	default:
		return nil
	}
	return []metav1.Condition{c}
}

// classOf returns the DeviceClass with which a pod can write `limits: {serialspan.io/NAME: 1}`.
func (c *Controller) classOf(d serialdevice.SerialDevice) resource.DeviceClass {
	limit := serialdevice.Domain + "/" + d.Name
	return resource.DeviceClass{
		TypeMeta:   metav1.TypeMeta{APIVersion: "resource.k8s.io/v1", Kind: "DeviceClass"},
		ObjectMeta: metav1.ObjectMeta{Name: d.Name + "." + serialdevice.Domain, Labels: managed, OwnerReferences: []metav1.OwnerReference{c.owner}},
		Spec: resource.DeviceClassSpec{
			ExtendedResourceName: &limit,
			Selectors: []resource.DeviceSelector{{CEL: &resource.CELDeviceSelector{
				Expression: fmt.Sprintf("device.driver == %q && device.attributes[%q].name == %q", serialdevice.Domain, serialdevice.Domain, d.Name),
			}}},
		},
	}
}

// inSlice returns the entry of a device in a ResourceSlice. With the taints no new pod gets a device that is
// not ready. The pod that has it keeps its terminal and waits, unless endsPod is set.
func inSlice(d serialdevice.SerialDevice, endsPod bool) resource.Device {
	entry := resource.Device{Name: d.Name, Attributes: map[resource.QualifiedName]resource.DeviceAttribute{"name": {StringValue: &d.Name}}}
	if d.Status.Is(serialdevice.Ready) {
		return entry
	}
	const key = serialdevice.Domain + "/not-ready"
	entry.Taints = []resource.DeviceTaint{{Key: key, Effect: resource.DeviceTaintEffectNoSchedule}}
	if endsPod { // without NoSchedule the pod would be started and evicted in a loop
		entry.Taints = append(entry.Taints, resource.DeviceTaint{Key: key, Effect: resource.DeviceTaintEffectNoExecute})
	}
	return entry
}

// publish writes the pool of all devices. The scheduler gives each device to one claim only.
func (c *Controller) publish(ctx context.Context, devices []serialdevice.SerialDevice) error {
	p := resourceslice.Pool{AllNodes: c.Nodes == ""}
	if !p.AllNodes { // on a node without a plugin a pod would wait for ever
		selector, err := metav1.ParseToLabelSelector(c.Nodes)
		if err != nil {
			return fmt.Errorf("parse node selector %q: %w", c.Nodes, err)
		}
		p.NodeSelector = nodeSelector(selector)
	}
	var entries []resource.Device
	for _, d := range devices {
		endsPod, why := c.evictions.decide(d.Name)
		if pod, ok := c.pods.of(d.Name); ok && why != "" && !c.lacks.taints.Load() {
			c.event(ctx, pod, core.EventTypeWarning, "Evict", evictNote(d.Name, why, c.pods.isByLimit(d.Name)))
		}
		entry := inSlice(d, endsPod)
		if len(entry.Taints) > 0 && c.lacks.taints.Load() {
			continue // without the device in the pool no pod gets it either
		}
		entries = append(entries, entry)
	}
	for piece := range slices.Chunk(entries, mostInSlice) {
		p.Slices = append(p.Slices, resourceslice.Slice{Devices: piece})
	}
	if len(entries) == 0 {
		p.Slices = []resourceslice.Slice{{}} // an empty pool, so that Kubernetes knows the driver
	}
	if err := c.steer(ctx, &p, devices); err != nil {
		return err
	}
	resources := &resourceslice.DriverResources{Pools: map[string]resourceslice.Pool{serialdevice.Pool: p}}
	if c.slices != nil {
		c.slices.Update(resources)
		return nil
	}
	writer, err := resourceslice.StartController(ctx, resourceslice.Options{
		DriverName: serialdevice.Domain, KubeClient: c.API, Resources: resources,
		Owner:        &resourceslice.Owner{APIVersion: c.owner.APIVersion, Kind: c.owner.Kind, Name: c.owner.Name, UID: c.owner.UID},
		ErrorHandler: c.notPublished,
	})
	if err == nil {
		c.slices = writer
	}
	return err
}

// notPublished handles errors of ResourceSlices. If Kubernetes drops the taints, devices with taints are left
// out from then on.
func (c *Controller) notPublished(ctx context.Context, err error, what string) {
	var dropped *resourceslice.DroppedFieldsError
	if errors.As(err, &dropped) {
		c.lacks.taints.Store(true)
		c.wake()
		return
	}
	isRace := apierrors.IsConflict(err) || apierrors.IsAlreadyExists(err) || apierrors.IsNotFound(err) // the next attempt succeeds
	if told := c.slicesTold.Load(); isRace || ctx.Err() != nil || told != nil && time.Since(*told) < renewPause {
		c.Log.Warn(what, "err", err)
		return
	}
	c.slicesTold.Store(new(time.Now()))
	c.tellFault(ctx, faultSlices, fmt.Errorf("%s: %w", what, err))
}

// nodeSelector converts a selector of labels to the type that a ResourceSlice needs.
func nodeSelector(s *metav1.LabelSelector) *core.NodeSelector {
	var term core.NodeSelectorTerm
	for _, key := range slices.Sorted(maps.Keys(s.MatchLabels)) {
		term.MatchExpressions = append(term.MatchExpressions, core.NodeSelectorRequirement{Key: key, Operator: core.NodeSelectorOpIn, Values: []string{s.MatchLabels[key]}})
	}
	for _, e := range s.MatchExpressions {
		term.MatchExpressions = append(term.MatchExpressions, core.NodeSelectorRequirement{Key: e.Key, Operator: core.NodeSelectorOperator(e.Operator), Values: e.Values})
	}
	return &core.NodeSelector{NodeSelectorTerms: []core.NodeSelectorTerm{term}}
}
