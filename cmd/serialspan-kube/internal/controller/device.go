package controller

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"reflect"
	"slices"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/validation"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/cmd/serialspan-kube/internal/serialdevice"
)

// pair is a SerialDevice with the devices of the mesh that have its name.
type pair struct {
	serialdevice.SerialDevice
	named []client.Device
}

// pair finds the SerialDevice of each device. For a new device it has only the name.
func (c *Controller) pair(known []serialdevice.SerialDevice, devices []client.Device) []pair {
	pairs := map[string]pair{}
	for _, d := range known {
		pairs[d.Name] = pair{SerialDevice: d}
	}
	for _, d := range devices {
		if lacksNodeName(d) {
			continue // wait for the node's name: the controller writes Spec.Hardware only once
		}
		if wrong := validation.IsDNS1123Label(d.Name); len(wrong) > 0 {
			if !c.refused[d.Name] {
				c.Log.Warn("Kubernetes does not allow the name of this device; publish it with another name of small letters, digits and '-'", "device", d.Name)
				c.refused[d.Name] = true
			}
			continue
		}
		p := pairs[d.Name]
		p.Name, p.named = d.Name, append(p.named, d)
		pairs[d.Name] = p
	}
	var all []pair
	for _, name := range slices.Sorted(maps.Keys(pairs)) {
		all = append(all, pairs[name])
	}
	return all
}

// writeDevice writes the changes of a SerialDevice, and an event about them.
func (c *Controller) writeDevice(ctx context.Context, p pair, ports map[int32]bool) (serialdevice.SerialDevice, error) {
	d := p.SerialDevice
	if before, ok := c.status[d.Name]; ok && d.UID != "" {
		d.Status = before // the store may lag behind
	}
	before := d.Status
	hardware, status := statusOf(d.Name, d.Spec.Hardware, p.named)
	if pod, ok := c.pods.of(d.Name); ok {
		status.User = pod.Namespace + "/" + pod.Name
	}
	status.Conditions = append(status.Conditions, c.lacks.condition(d.Name)...)
	status = c.serve(d, status, ports)
	d.Status = since(before, status)

	if d.UID == "" {
		d.TypeMeta = metav1.TypeMeta{APIVersion: serialdevice.Kind.GroupVersion().String(), Kind: serialdevice.Kind.Kind}
		d.OwnerReferences = []metav1.OwnerReference{c.owner}
		d.Spec.Hardware = hardware
		text, err := runtime.DefaultUnstructuredConverter.ToUnstructured(&d)
		if err != nil {
			return d, err
		}
		made, err := c.Dynamic.Resource(serialdevice.Resource).Create(ctx, &unstructured.Unstructured{Object: text}, metav1.CreateOptions{FieldManager: serialdevice.Domain})
		if apierrors.IsAlreadyExists(err) {
			return d, nil // the store will call changed
		}
		if err != nil {
			return d, fmt.Errorf("make SerialDevice %s: %w", d.Name, err)
		}
		d.UID = made.GetUID()
	} else if d.Spec.Hardware != hardware { // several sticks had the name, and now one has it
		if err := c.patch(ctx, d, map[string]any{"spec": map[string]any{"hardware": hardware}}); err != nil {
			return d, err
		}
	}
	if reflect.DeepEqual(d.Status, before) {
		return d, nil
	}
	if err := c.patch(ctx, d, map[string]any{"status": d.Status}, "status"); err != nil {
		return d, err
	}
	c.status[d.Name] = d.Status
	c.tell(ctx, d, before)
	return d, nil
}

func (c *Controller) patch(ctx context.Context, d serialdevice.SerialDevice, change any, part ...string) error {
	text, err := json.Marshal(change)
	if err == nil {
		_, err = c.Dynamic.Resource(serialdevice.Resource).Patch(ctx, d.Name, types.MergePatchType, text, metav1.PatchOptions{FieldManager: serialdevice.Domain}, part...)
	}
	if err != nil {
		return fmt.Errorf("write SerialDevice %s: %w", d.Name, err)
	}
	return nil
}
