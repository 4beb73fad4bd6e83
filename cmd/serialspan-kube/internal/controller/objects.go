package controller

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/client-go/dynamic"

	"github.com/serialspan/serialspan/cmd/serialspan-kube/internal/serialdevice"
)

// The kinds of objects that are made and removed with a device.
var (
	classes  = schema.GroupVersionResource{Group: "resource.k8s.io", Version: "v1", Resource: "deviceclasses"}
	services = schema.GroupVersionResource{Version: "v1", Resource: "services"}
	policies = schema.GroupVersionResource{Group: "networking.k8s.io", Version: "v1", Resource: "networkpolicies"}
)

// managed are the labels of all objects of this program, with which it finds them after a restart.
var managed = map[string]string{"app.kubernetes.io/managed-by": serialdevice.Domain}

// place is the kind and name of an object.
type place struct {
	kind schema.GroupVersionResource
	name string
}

// objects makes, changes and removes the objects of these kinds.
type objects struct {
	api       dynamic.Interface
	namespace string
	// written has all objects of this program as JSON, as written last. "" means: write it again.
	written map[place]string
	// refused has the Services and policies that the API server refused at the last write.
	refused map[place]error
	// hasLimits is false if Kubernetes is too old for devices in resources.limits.
	hasLimits bool
}

// findObjects finds the objects of an earlier run.
func findObjects(ctx context.Context, api dynamic.Interface, namespace string, withClasses bool) (objects, error) {
	o := objects{api: api, namespace: namespace, written: map[place]string{}, hasLimits: true}
	kinds := []schema.GroupVersionResource{services, policies}
	if withClasses {
		kinds = append(kinds, classes)
	}
	for _, kind := range kinds {
		found, err := o.of(kind).List(ctx, metav1.ListOptions{LabelSelector: metav1.FormatLabelSelector(&metav1.LabelSelector{MatchLabels: managed})})
		if err != nil {
			return o, fmt.Errorf("list %s: %w", kind.Resource, err)
		}
		for _, object := range found.Items {
			o.written[place{kind, object.GetName()}] = ""
		}
	}
	return o, nil
}

func (o *objects) of(kind schema.GroupVersionResource) dynamic.ResourceInterface {
	if kind == classes {
		return o.api.Resource(kind)
	}
	return o.api.Resource(kind).Namespace(o.namespace)
}

// forget makes the next write write all objects again.
func (o *objects) forget() {
	for at := range o.written {
		o.written[at] = ""
	}
}

// write makes and changes the objects that are wanted, and removes all others.
func (o *objects) write(ctx context.Context, wanted map[place]any) (failed error) {
	o.refused = map[place]error{}
	for at, object := range wanted {
		err := o.apply(ctx, at, object)
		if err == nil {
			continue
		}
		err = fmt.Errorf("write %s %s: %w", at.kind.Resource, at.name, err)
		if at.kind != classes && (apierrors.IsInvalid(err) || apierrors.IsConflict(err) || apierrors.IsForbidden(err)) {
			o.refused[at] = err
		} else {
			failed = errors.Join(failed, err)
		}
	}
	for at := range o.written {
		if _, ok := wanted[at]; ok {
			continue
		}
		if err := o.of(at.kind).Delete(ctx, at.name, metav1.DeleteOptions{}); err != nil && !apierrors.IsNotFound(err) {
			failed = errors.Join(failed, fmt.Errorf("remove %s %s: %w", at.kind.Resource, at.name, err))
			continue
		}
		delete(o.written, at)
	}
	return failed
}

func (o *objects) apply(ctx context.Context, at place, object any) error {
	text, err := json.Marshal(object)
	if err != nil || o.written[at] == string(text) {
		return err
	}
	var fields unstructured.Unstructured
	if err := json.Unmarshal(text, &fields.Object); err != nil {
		return err
	}
	delete(fields.Object, "status")
	// Never overwrite a Service or policy of somebody else with the same name.
	options := metav1.ApplyOptions{FieldManager: serialdevice.Domain, Force: at.kind == classes}
	made, err := o.of(at.kind).Apply(ctx, at.name, &fields, options)
	if err != nil {
		return err
	}
	if at.kind == classes {
		_, o.hasLimits, _ = unstructured.NestedString(made.Object, "spec", "extendedResourceName")
	}
	o.written[at] = string(text)
	return nil
}
