package controller

import (
	"errors"
	"log/slog"
	"maps"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	core "k8s.io/api/core/v1"
	resource "k8s.io/api/resource/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes/fake"
	"k8s.io/client-go/tools/cache"

	"github.com/serialspan/serialspan/cmd/serialspan-kube/internal/serialdevice"
)

// TestSilence: a node is dead after it was silent for long enough in one go.
func TestSilence(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := silence{store: cache.NewStore(cache.MetaNamespaceKeyFunc), since: map[string]time.Time{}}
		is := func(name string, status core.ConditionStatus) {
			if err := s.store.Add(&core.Node{ObjectMeta: metav1.ObjectMeta{Name: name}, Status: core.NodeStatus{
				Conditions: []core.NodeCondition{{Type: core.NodeReady, Status: status}},
			}}); err != nil {
				t.Fatal(err)
			}
		}
		want := func(dead []string, again time.Duration) {
			t.Helper()
			got, next := s.longer(2 * time.Minute)
			if names := slices.Sorted(maps.Keys(got)); !slices.Equal(names, dead) || next != again {
				t.Errorf("dead are %v, look again in %v; want %v, %v", names, next, dead, again)
			}
		}
		is("n1", core.ConditionUnknown)
		is("n2", core.ConditionFalse) // it says so itself: it is alive
		want(nil, 2*time.Minute)
		time.Sleep(time.Minute)
		want(nil, time.Minute)
		is("n1", core.ConditionTrue)
		want(nil, 0)
		is("n1", core.ConditionUnknown)
		want(nil, 2*time.Minute)
		time.Sleep(2 * time.Minute)
		want([]string{"n1"}, 0)
	})
}

// TestFailoverEvent: an event says why the controller deleted a pod.
func TestFailoverEvent(t *testing.T) {
	pod := &core.Pod{ObjectMeta: metav1.ObjectMeta{Namespace: "home", Name: "furnace", UID: "p1"}, Spec: core.PodSpec{NodeName: "n1"}}
	c := Controller{
		API: fake.NewClientset(pod), Log: slog.New(slog.DiscardHandler), Failover: time.Minute,
		nodes: silence{cache.NewStore(cache.MetaNamespaceKeyFunc), map[string]time.Time{"n1": time.Now().Add(-time.Hour)}},
		pods:  holders{cache.NewIndexer(cache.MetaNamespaceKeyFunc, nil)},
	}
	node := &core.Node{ObjectMeta: metav1.ObjectMeta{Name: "n1"}}
	node.Status.Conditions = []core.NodeCondition{{Type: core.NodeReady, Status: core.ConditionUnknown}}
	claim := &resource.ResourceClaim{ObjectMeta: pod.ObjectMeta}
	claim.Status.ReservedFor = []resource.ResourceClaimConsumerReference{{Resource: "pods", Name: pod.Name, UID: pod.UID}}
	claim.Status.Allocation = &resource.AllocationResult{}
	claim.Status.Allocation.Devices.Results = []resource.DeviceRequestAllocationResult{{Driver: serialdevice.Domain, Device: "furnace"}}
	if err := errors.Join(c.nodes.store.Add(node), c.pods.claims.Add(claim), c.failOver(t.Context())); err != nil {
		t.Fatal(err)
	}
	events, err := c.API.EventsV1().Events("home").List(t.Context(), metav1.ListOptions{})
	if err != nil || len(events.Items) != 1 || events.Items[0].Reason != "Failover" || events.Items[0].Regarding.UID != pod.UID {
		t.Errorf("%+v, %v; want one event about the pod", events, err)
	}
}
