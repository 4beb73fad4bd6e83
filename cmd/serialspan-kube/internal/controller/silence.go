package controller

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"time"

	core "k8s.io/api/core/v1"
	resource "k8s.io/api/resource/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	informers "k8s.io/client-go/informers/core/v1"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/tools/cache"
)

// silence knows how long nodes have been silent. The zero value knows no nodes.
type silence struct {
	store cache.Store
	since map[string]time.Time // by name; measured by this process
}

// watchSilence calls changed after each change.
func watchSilence(ctx context.Context, api kubernetes.Interface, changed func()) (silence, error) {
	informer := informers.NewNodeInformer(api, 0, nil)
	if _, err := informer.AddEventHandler(cache.ResourceEventHandlerFuncs{
		AddFunc: func(any) { changed() }, DeleteFunc: func(any) { changed() },
		UpdateFunc: func(before, now any) {
			if isSilent(before.(*core.Node)) != isSilent(now.(*core.Node)) {
				changed()
			}
		},
	}); err != nil {
		return silence{}, err
	}
	go informer.RunWithContext(ctx)
	if !cache.WaitForCacheSync(ctx.Done(), informer.HasSynced) {
		return silence{}, fmt.Errorf("list nodes: %w", context.Cause(ctx))
	}
	return silence{informer.GetStore(), map[string]time.Time{}}, nil
}

// isSilent reports whether Kubernetes hears nothing from a node. A node that reports itself as not ready is
// not silent: its pods may run.
func isSilent(node *core.Node) bool {
	for _, c := range node.Status.Conditions {
		if c.Type == core.NodeReady {
			return c.Status == core.ConditionUnknown
		}
	}
	return false
}

// longer returns the nodes that have been silent for longer than patience. again is when to call it again;
// 0: after the next change.
func (s silence) longer(patience time.Duration) (dead map[string]bool, again time.Duration) {
	dead = map[string]bool{}
	seen := map[string]bool{}
	for _, object := range s.store.List() {
		node := object.(*core.Node)
		if !isSilent(node) {
			continue
		}
		seen[node.Name] = true
		if _, ok := s.since[node.Name]; !ok {
			s.since[node.Name] = time.Now()
		}
		left := patience - time.Since(s.since[node.Name])
		if left <= 0 {
			dead[node.Name] = true
		} else if again == 0 || left < again {
			again = left
		}
	}
	maps.DeleteFunc(s.since, func(name string, _ time.Time) bool { return !seen[name] })
	return dead, again
}

// failOver deletes pods with a device if their node has been silent for too long, since Kubernetes itself
// waits for such a node for ever. Then the next pod starts on another node. If the old pod still runs, the
// new one takes the device from it.
func (c *Controller) failOver(ctx context.Context) (failed error) {
	if c.nodes.store == nil || c.pods.claims == nil {
		return nil
	}
	dead, again := c.nodes.longer(c.Failover)
	if again > 0 {
		time.AfterFunc(again, c.wake)
	}
	if len(dead) == 0 {
		return nil
	}
	for _, object := range c.pods.claims.List() {
		claim := object.(*resource.ResourceClaim)
		who, ok := podOf(claim)
		if !ok || len(devicesOf(claim)) == 0 {
			continue
		}
		pod, err := c.API.CoreV1().Pods(who.Namespace).Get(ctx, who.Name, metav1.GetOptions{})
		if err == nil && pod.UID == who.UID && dead[pod.Spec.NodeName] {
			c.Log.Warn("node is not responding, deleting its pod so that another pod can use the device", "node", pod.Spec.NodeName, "pod", who.Namespace+"/"+who.Name)
			now := int64(0)
			err = c.API.CoreV1().Pods(who.Namespace).Delete(ctx, who.Name, metav1.DeleteOptions{GracePeriodSeconds: &now, Preconditions: &metav1.Preconditions{UID: &who.UID}})
			if err == nil {
				c.event(ctx, who, core.EventTypeWarning, "Failover", fmt.Sprintf("deleted because node %s did not respond for %v; another pod can now use its serial devices", pod.Spec.NodeName, c.Failover))
			}
		}
		if err != nil && !apierrors.IsNotFound(err) {
			failed = errors.Join(failed, fmt.Errorf("delete pod on an unresponsive node: %w", err))
		}
	}
	return failed
}
