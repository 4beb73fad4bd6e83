package controller

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"reflect"
	"slices"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/types"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/cmd/serialspan-kube/internal/serialdevice"
)

// pair is a SerialDevice with the devices of the mesh that have its name.
type pair struct {
	serialdevice.SerialDevice
	named     []client.Device
	strangers []client.Device // plugged in under this name, but not what Spec.Rule describes
	stored    string          // Spec.Hardware as the API server has it
}

// pair finds the SerialDevice of each device. For a new device it has only the name and any inherited namespaces.
func (c *Controller) pair(known []serialdevice.SerialDevice, devices []client.Device) []pair {
	pairs := map[string]pair{}
	for _, d := range known {
		pairs[d.Name] = pair{SerialDevice: d, stored: d.Spec.Hardware}
	}
	for _, d := range devices {
		if lacksNodeName(d) {
			continue // wait for the node's name: the controller writes Spec.Hardware only once
		}
		name := serialdevice.NameOf(d.Name)
		p := pairs[name]
		if d.IsDeclared && p.UID == "" {
			continue // its object was deleted, and a new one would lack its restrictions
		}
		p.Name, p.named = name, append(p.named, d)
		pairs[name] = p
	}
	var all []pair
	for _, name := range slices.Sorted(maps.Keys(pairs)) {
		p := pairs[name]
		if p.UID == "" {
			p.Spec.Namespaces = c.namespacesOfNew(p, known)
		}
		all = append(all, p)
	}
	return all
}

// inheritedNamespaces returns Spec.Namespaces for a new SerialDevice, so that renaming a stick does not open it to
// every namespace. The list comes from the newest restricted SerialDevice that fits one of the sticks.
// If several were created in the same second, the first in known wins.
func inheritedNamespaces(known []serialdevice.SerialDevice, sticks []client.Device) []string {
	var namespaces []string
	var newest metav1.Time
	for _, d := range known {
		if len(d.Spec.Namespaces) == 0 || !slices.ContainsFunc(sticks, d.CanBe) {
			continue
		}
		if namespaces == nil || newest.Before(&d.CreationTimestamp) {
			namespaces, newest = d.Spec.Namespaces, d.CreationTimestamp
		}
	}
	return namespaces
}

// writeDevice writes the changes of a SerialDevice, and an event about them.
func (c *Controller) writeDevice(ctx context.Context, p pair, ports map[int32]bool, hosts serialdevice.Hosts) (serialdevice.SerialDevice, error) {
	d := p.SerialDevice
	before := d.Status
	status := statusOf(d, p.named)
	hardware := status.Hardware
	pod, hasPod := c.pods.of(d.Name)
	if hasPod {
		status.User = pod.Namespace + "/" + pod.Name
	}
	free := freeOf(status, localHolder(status, p.named))
	if hasPod {
		free = withHolderProblem(free, d, pod.Namespace, pod.Name, hosts)
	}
	status.Conditions = append(status.Conditions, free)
	status.Conditions = append(status.Conditions, appliedOf(p, hosts)...)
	status.Conditions = append(status.Conditions, c.lacks.condition(d.Name)...)
	status.Conditions = append(status.Conditions, c.faults.condition()...)
	status = c.serve(p, status, ports)
	d.Status = since(before, status)

	if d.UID == "" {
		d.TypeMeta = metav1.TypeMeta{APIVersion: serialdevice.Kind.GroupVersion().String(), Kind: serialdevice.Kind.Kind}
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
			return d, fmt.Errorf("create SerialDevice %s: %w", d.Name, err)
		}
		d.UID = made.GetUID()
	} else if p.stored != hardware { // a rule has chosen a stick, or only one of several has the name now
		if err := c.patch(ctx, d, map[string]any{"spec": map[string]any{"hardware": hardware}}); err != nil {
			return d, err
		}
	}
	return d, errors.Join(c.disown(ctx, d), c.writeStatus(ctx, d, before))
}

// writeStatus writes the status of a SerialDevice if it has changed.
func (c *Controller) writeStatus(ctx context.Context, d serialdevice.SerialDevice, before serialdevice.Status) error {
	if reflect.DeepEqual(d.Status, before) {
		return nil
	}
	if err := c.patch(ctx, d, map[string]any{"status": d.Status}, "status"); err != nil {
		return err
	}
	c.status[d.UID] = d.Status
	c.tell(ctx, d, before)
	return nil
}

// writeFaults changes only the condition ControllerHealthy. It is for the time before the agent's first answer.
func (c *Controller) writeFaults(ctx context.Context) error {
	known, failed := c.current()
	for _, d := range known {
		before := d.Status
		d.Status.Conditions = slices.Clone(before.Conditions)
		for _, condition := range c.faults.condition() {
			meta.SetStatusCondition(&d.Status.Conditions, condition)
		}
		failed = errors.Join(failed, c.writeStatus(ctx, d, before))
	}
	return failed
}

// current returns the SerialDevices, each with the status that was written last: the store may lag behind.
// After an error it returns those that can be read.
func (c *Controller) current() ([]serialdevice.SerialDevice, error) {
	known, err := c.known.All()
	for i, d := range known {
		if written, ok := c.status[d.UID]; ok {
			known[i].Status = written
		}
	}
	return known, err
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
