// Package serialdevice has the Kubernetes object SerialDevice. `kubectl get serialdevices` lists these
// objects. In them people say who may use a device, and how.
//
// The controller makes an object for each device of the cluster, and writes its status. The object stays
// when no member publishes the device any more. So a pod can wait until the device is back.
package serialdevice

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/client-go/dynamic"
	"k8s.io/client-go/dynamic/dynamicinformer"
	"k8s.io/client-go/tools/cache"
)

// Domain is the name of our driver, and the domain of all names that we give.
const Domain = "serialspan.io"

// Pool is the one pool of all devices.
const Pool = "serialspan"

// The kind and its address in the API.
var (
	Kind     = schema.GroupVersionKind{Group: Domain, Version: "v1alpha1", Kind: "SerialDevice"}
	Resource = schema.GroupVersionResource{Group: Domain, Version: "v1alpha1", Resource: "serialdevices"}
)

// SerialDevice is a serial device. The object has the name of the device.
type SerialDevice struct {
	metav1.TypeMeta   `json:",inline"`
	metav1.ObjectMeta `json:"metadata"`

	Spec   Spec   `json:"spec"`
	Status Status `json:"status,omitzero"`
}

// Spec is written by the controller when it first sees the device, and after that only by people.
type Spec struct {
	// Hardware is the stick that has the name. If another stick has the name, no pod gets it. HardwareOf has
	// its forms. A person accepts another stick for the whole cluster by changing it.
	Hardware string `json:"hardware"`
	// Rule declares the device, with the keys of an item of devices.rules. The controller then keeps Hardware up to date.
	Rule map[string]any `json:"rule,omitempty"`
	// Node is the Kubernetes Node that gets Rule. Empty: all.
	Node string `json:"node,omitempty"`
	// Namespaces are the namespaces whose pods may have the device. Empty: all.
	Namespaces []string `json:"namespaces,omitempty"`
	// Service makes the device available by TCP too, for pods of Namespaces.
	Service bool `json:"service,omitempty"`
	// Busy is as in client.AttachmentSpec, for the clients of the Service on one node.
	Busy string `json:"busy,omitempty"`
	// Assist and AnswerWithin are as in client.AttachmentSpec, for the Service and for pods. A claim's parameters
	// override them. They are plain text here, so that an object with a wrong value can still be read.
	Assist       string `json:"assist,omitempty"`
	AnswerWithin string `json:"answer_within,omitempty"`
	// Evict ends the pod that has the device when the device is unplugged, or when its host stays away.
	// Otherwise the pod waits. Kubernetes before 1.37.2 ends no pod that asks by a limit.
	Evict bool `json:"evict,omitempty"`
}

// Status is written by the controller.
type Status struct {
	Kind string `json:"kind"`
	// Node is the node with the stick, or the last one that had it.
	Node string `json:"node"`
	// NodeID is that of the last node at which the stick was plugged in. A stick without a unique serial
	// number counts only at this node.
	NodeID string `json:"nodeID"`
	// Hardware is the Spec.Hardware that Node and NodeID are about.
	Hardware string `json:"hardware"`
	// Standby has the hosts that may take a gateway over from NodeID: "all", or NodeIDs with commas. Empty: none.
	Standby string `json:"standby"`
	// User is the pod that has the device, NAMESPACE/NAME. If no pod has it, it is the node that uses it.
	User string `json:"user"`
	// Port is the TCP port on which the pods of the plugin serve the device; 0: none.
	Port int32 `json:"port,omitempty"`
	// ModbusPort is the same for Modbus TCP; 0: the device is no bus. The 0 is written, so that a patch removes a port.
	ModbusPort int32              `json:"modbusPort"`
	Conditions []metav1.Condition `json:"conditions"`
}

// The conditions of a device.
const (
	Ready  = "Ready"  // a pod that wants the device gets it
	Free   = "Free"   // no pod has it, and no program uses it
	Served = "Served" // its Service works; only there with Spec.Service
	Limits = "Limits" // pods can ask for it by resources.limits; only there if they cannot
	// Applied is only there, and false, while Spec.Rule is not fully in force.
	Applied = "Applied"
	// ControllerHealthy is only there, and false, while the controller cannot do a part of its work.
	ControllerHealthy = "ControllerHealthy"
)

// ServiceRefused is the reason of Served if the API server refuses the Service or its NetworkPolicy.
const ServiceRefused = "Refused"

// IsListening reports whether the nodes serve the device at Port. They go on after a refusal, since an
// earlier Service may still work.
func (s Status) IsListening() bool {
	c := meta.FindStatusCondition(s.Conditions, Served)
	return c != nil && (c.Status == metav1.ConditionTrue || c.Reason == ServiceRefused)
}

// Is reports whether a condition is true.
func (s Status) Is(condition string) bool { return meta.IsStatusConditionTrue(s.Conditions, condition) }

// Store has the present state of all SerialDevices.
type Store struct{ informer cache.SharedIndexInformer }

// Start returns a Store at once, and keeps it up to date until ctx is done. It calls changed after each change.
// The Store is empty until the API server answers.
func Start(ctx context.Context, api dynamic.Interface, changed func()) (Store, error) {
	return start(ctx, api, Resource, changed)
}

func start(ctx context.Context, api dynamic.Interface, kind schema.GroupVersionResource, changed func()) (Store, error) {
	s := Store{dynamicinformer.NewFilteredDynamicInformer(api, kind, metav1.NamespaceAll, 0, nil, nil).Informer()}
	if _, err := s.informer.AddEventHandler(cache.ResourceEventHandlerFuncs{
		AddFunc: func(any) { changed() }, UpdateFunc: func(any, any) { changed() }, DeleteFunc: func(any) { changed() },
	}); err != nil {
		return s, err
	}
	go s.informer.RunWithContext(ctx)
	return s, nil
}

// Watch is Start, but returns only when the Store has all SerialDevices.
func Watch(ctx context.Context, api dynamic.Interface, changed func()) (Store, error) {
	s, err := Start(ctx, api, changed)
	if err != nil {
		return s, err
	}
	return s, s.Wait(ctx)
}

// Wait blocks until the Store has all SerialDevices, or until ctx is done.
func (s Store) Wait(ctx context.Context) error {
	if !cache.WaitForCacheSync(ctx.Done(), s.HasAll) {
		return fmt.Errorf("list SerialDevices: %w", context.Cause(ctx))
	}
	return nil
}

// HasAll reports whether the API server has listed the SerialDevices.
func (s Store) HasAll() bool { return s.informer.HasSynced() }

// All returns the devices, sorted by name. It leaves out objects that it cannot read, and names them in the error.
func (s Store) All() (all []SerialDevice, failed error) {
	for _, object := range s.informer.GetStore().List() {
		d, err := read(object)
		if err != nil {
			failed = errors.Join(failed, err)
			continue
		}
		all = append(all, d)
	}
	slices.SortFunc(all, func(a, b SerialDevice) int { return strings.Compare(a.Name, b.Name) })
	return all, failed
}

// Get returns the device of a name.
func (s Store) Get(name string) (d SerialDevice, found bool, err error) {
	object, found, err := s.informer.GetStore().GetByKey(name)
	if found {
		d, err = read(object)
	}
	return d, found, err
}

func read(object any) (d SerialDevice, err error) {
	fields := object.(*unstructured.Unstructured)
	if err := runtime.DefaultUnstructuredConverter.FromUnstructured(fields.Object, &d); err != nil {
		return d, fmt.Errorf("read SerialDevice %s: %w; correct or delete it", fields.GetName(), err)
	}
	return d, nil
}
