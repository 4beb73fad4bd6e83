package controller

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	events "k8s.io/api/events/v1"
	resource "k8s.io/api/resource/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	kubetesting "k8s.io/client-go/testing"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/cmd/serialspan-kube/internal/serialdevice"
	"github.com/serialspan/serialspan/registry"
)

// The expected ResourceSlice entries for the test device: its name, followed by its taints.
const (
	podStarts = "garage-zwave"
	podStays  = "garage-zwave NoSchedule"
	podEnds   = "garage-zwave NoSchedule NoExecute"
)

// entry returns the stick as a node publishes it.
func entry(node string, state registry.State, detail string) client.Device {
	d := stick(node, "A1B2C3D4", state)
	d.Detail = detail
	return d
}

// newEvicting returns a cluster in which a pod uses a device that has spec.evict set. The stick is plugged in at
// the host shed, and the agent can reach the host attic.
func newEvicting(t *testing.T) *cluster {
	k := newCluster(t, withClaims)
	claim := &resource.ResourceClaim{ObjectMeta: metav1.ObjectMeta{Namespace: "home", Name: "printer"}}
	claim.Status.ReservedFor = []resource.ResourceClaimConsumerReference{{Resource: "pods", Name: "printer"}}
	claim.Status.Allocation = &resource.AllocationResult{}
	claim.Status.Allocation.Devices.Results = []resource.DeviceRequestAllocationResult{{Driver: serialdevice.Domain, Device: "garage-zwave"}}
	if err := k.api.Tracker().Add(claim); err != nil {
		t.Fatal(err)
	}
	k.add("garage-zwave", `"spec": {"evict": true}`)
	k.hears(client.NodeAlive, "")
	k.sees(entry("shed", client.DeviceInUse, ""))
	k.wantSlices("at first", podStarts)
	return k
}

func (k *cluster) sees(devices ...client.Device) {
	k.found <- answer{devices: devices}
	synctest.Wait()
}

// hears sets the agent's member list. attic has the given state, and shed is offline. If witness is not empty, it
// names a member that can still reach shed.
func (k *cluster) hears(attic client.NodeState, witness string) {
	k.members.Store(&[]client.Node{
		{Name: "n1", Self: true, State: client.NodeAlive}, {Name: "attic", State: attic},
		{Name: "shed", ID: entry("shed", 0, "").NodeID, State: client.NodeDead, HeardBy: witness},
	})
}

// endsAfter checks that the pod is not evicted before limit, and is evicted within one polling interval after it.
func (k *cluster) endsAfter(limit time.Duration) {
	k.t.Helper()
	time.Sleep(limit - time.Second)
	k.wantSlices("just before "+limit.String(), podStays)
	time.Sleep(time.Second + secretPause)
	k.wantSlices("after "+limit.String(), podEnds)
}

func (k *cluster) wantEvictEvents(want ...string) {
	k.t.Helper()
	var have []string
	for _, a := range k.api.Actions() {
		if a.Matches("create", "events") {
			if e := a.(kubetesting.CreateAction).GetObject().(*events.Event); e.Reason == "Evict" {
				have = append(have, e.Regarding.Name+": "+e.Note)
			}
		}
	}
	if !slices.Equal(have, want) {
		k.t.Errorf("events %q, want %q", have, want)
	}
}

func TestEvict(t *testing.T) {
	here, away := entry("shed", client.DeviceInUse, ""), entry("shed", client.DeviceAway, "its host has not answered for 2s")
	unplugged := entry("shed", client.DeviceAway, "unplugged, its session is held")

	for name, scenario := range map[string]func(*cluster){
		"unplugged": func(k *cluster) {
			k.sees(unplugged)
			time.Sleep(unplugTime - time.Millisecond)
			k.wantSlices("while it may be a reset", podStays)
			time.Sleep(time.Millisecond)
			k.wantSlices("then", podEnds)
			time.Sleep(time.Hour)
			k.wantEvictEvents("printer: serial device garage-zwave has spec.evict, and it is unplugged, so this pod is marked for eviction")
			k.sees(here)
			k.wantSlices("when it is back", podStarts)
		},
		"the pod asks by a limit": func(k *cluster) {
			claims := k.api.ResourceV1().ResourceClaims("home")
			claim, err := claims.Get(k.t.Context(), "printer", metav1.GetOptions{})
			if err == nil {
				claim.Annotations = map[string]string{resource.ExtendedResourceClaimAnnotation: "true"}
				_, err = claims.Update(k.t.Context(), claim, metav1.UpdateOptions{})
			}
			if err != nil {
				k.t.Fatal(err)
			}

			k.sees(unplugged)
			k.endsAfter(unplugTime)
			k.wantEvictEvents("printer: serial device garage-zwave has spec.evict, and it is unplugged, so this pod is marked for eviction; " +
				"the pod requests the device with a resource limit, so eviction needs Kubernetes 1.37.2; on older versions, delete the pod and give it a claim")
		},
		"a reset while the API server is slow": func(k *cluster) {
			k.slices.isSlow.Store(true)
			k.sees(unplugged)
			k.sees(unplugged) // a queued update, as caused by a change to another device
			k.sees(here)
			k.slices.isSlow.Store(false)
			time.Sleep(time.Minute)
			k.wantSlices("when the news are read", podStarts)
			k.wantEvictEvents()
		},
		"short outages do not add up": func(k *cluster) {
			for range 3 {
				k.sees(away)
				time.Sleep(4 * time.Minute)
				k.wantSlices("in an outage", podStays)
				k.sees(here)
			}
			k.wantEvictEvents()
		},
		"host away": func(k *cluster) {
			k.sees(away)
			k.endsAfter(5 * time.Minute)
			k.wantEvictEvents("printer: serial device garage-zwave has spec.evict, and it has been unavailable for 5m0s, so this pod is marked for eviction")
		},
		"nobody publishes it": func(k *cluster) {
			k.sees()
			k.endsAfter(5 * time.Minute)
		},
		"a long hold, whose entry the agent then loses": func(k *cluster) {
			held := away
			held.LongHold = 3600
			k.sees(held)
			k.sees()
			k.endsAfter(time.Hour)
		},
		"host comes back without the stick": func(k *cluster) {
			k.sees(away)
			time.Sleep(time.Minute)
			k.sees(unplugged)
			k.endsAfter(unplugTime)
		},
		"only an earlier host says unplugged": func(k *cluster) {
			k.sees(entry("attic", client.DeviceAway, "unplugged"))
			k.endsAfter(5 * time.Minute)
		},
		"stick cannot be opened": func(k *cluster) {
			k.sees(entry("shed", client.DeviceFault, "permission denied"))
			time.Sleep(time.Hour)
			k.wantSlices("with a fault", podStays)
		},
		"agent hears nobody": func(k *cluster) {
			k.hears(client.NodeDead, "")
			k.sees(away)
			time.Sleep(time.Hour)
			k.wantSlices("cut off", podStays)
			k.hears(client.NodeAlive, "")
			k.endsAfter(5 * time.Minute)
		},
		"another member hears the host": func(k *cluster) {
			k.hears(client.NodeAlive, "attic")
			k.sees(away)
			time.Sleep(time.Hour)
			k.wantSlices("without a path", podStays)
		},
		"agent hangs": func(k *cluster) {
			k.sees(away)
			k.members.Store(nil)
			time.Sleep(time.Hour)
			k.wantSlices("without answers", podStays)
		},
		"agent stops during a reset of the stick": func(k *cluster) {
			k.sees(unplugged)
			k.withoutAgent(10 * time.Minute)
			k.wantSlices("without an agent", podStays)
		},
		"without evict": func(k *cluster) {
			k.add("meter", `"spec": {}`)
			meter := unplugged
			meter.Name = "meter"
			k.sees(here, meter)
			time.Sleep(time.Hour)
			k.wantSlices("unplugged", podStarts+", meter NoSchedule")
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { scenario(newEvicting(t)) })
		})
	}
}
