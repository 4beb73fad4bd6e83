package controller

import (
	"context"
	"fmt"

	core "k8s.io/api/core/v1"
	resource "k8s.io/api/resource/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	informers "k8s.io/client-go/informers/resource/v1"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/tools/cache"

	"github.com/serialspan/serialspan/cmd/serialspan-kube/internal/serialdevice"
)

// holders knows which pod has which device, from the claims of the cluster. The zero value has no claims.
type holders struct{ claims cache.Indexer }

const byDevice = "device"

// watchHolders calls changed after each change.
func watchHolders(ctx context.Context, api kubernetes.Interface, changed func()) (holders, error) {
	informer := informers.NewResourceClaimInformer(api, metav1.NamespaceAll, 0, cache.Indexers{byDevice: func(object any) ([]string, error) {
		return devicesOf(object.(*resource.ResourceClaim)), nil
	}})
	if _, err := informer.AddEventHandler(cache.ResourceEventHandlerFuncs{
		AddFunc: func(any) { changed() }, UpdateFunc: func(any, any) { changed() }, DeleteFunc: func(any) { changed() },
	}); err != nil {
		return holders{}, err
	}
	go informer.RunWithContext(ctx)
	if !cache.WaitForCacheSync(ctx.Done(), informer.HasSynced) {
		return holders{}, fmt.Errorf("list ResourceClaims: %w", context.Cause(ctx))
	}
	return holders{informer.GetIndexer()}, nil
}

// devicesOf returns the names of the serial devices that the scheduler gave to a claim.
func devicesOf(claim *resource.ResourceClaim) (names []string) {
	if claim.Status.Allocation == nil {
		return nil
	}
	for _, r := range claim.Status.Allocation.Devices.Results {
		if r.Driver == serialdevice.Domain {
			names = append(names, r.Device)
		}
	}
	return names
}

// podOf returns the pod that a claim is for.
func podOf(claim *resource.ResourceClaim) (core.ObjectReference, bool) {
	for _, r := range claim.Status.ReservedFor {
		if r.Resource == "pods" {
			return core.ObjectReference{APIVersion: "v1", Kind: "Pod", Namespace: claim.Namespace, Name: r.Name, UID: r.UID}, true
		}
	}
	return core.ObjectReference{}, false
}

// claimOf returns the claim by which a pod has a device; an empty one if no pod has it.
func (h holders) claimOf(device string) *resource.ResourceClaim {
	if h.claims == nil {
		return new(resource.ResourceClaim)
	}
	found, _ := h.claims.ByIndex(byDevice, device) // fails only without that index
	for _, object := range found {
		claim := object.(*resource.ResourceClaim)
		if _, ok := podOf(claim); ok {
			return claim
		}
	}
	return new(resource.ResourceClaim)
}

// of returns the pod that has a device.
func (h holders) of(device string) (core.ObjectReference, bool) { return podOf(h.claimOf(device)) }

// isByLimit reports whether the pod that has a device has asked by a limit. The scheduler then makes the
// claim, and marks it.
func (h holders) isByLimit(device string) bool {
	return h.claimOf(device).Annotations[resource.ExtendedResourceClaimAnnotation] == "true"
}

// CheckUnused returns an error with the pods that have a device, nil if there are none.
func CheckUnused(ctx context.Context, api kubernetes.Interface) error {
	claims, err := api.ResourceV1().ResourceClaims(metav1.NamespaceAll).List(ctx, metav1.ListOptions{})
	if err != nil {
		return fmt.Errorf("list ResourceClaims: %w", err)
	}
	users := ""
	for _, claim := range claims.Items {
		pod, used := podOf(&claim)
		for _, device := range devicesOf(&claim) {
			if used {
				users += fmt.Sprintf("\n  %s  %s/%s", device, pod.Namespace, pod.Name)
			}
		}
	}
	if users != "" {
		return fmt.Errorf("pods are using serial devices; delete them first, since they cannot terminate without SerialSpan:%s", users)
	}
	return nil
}
