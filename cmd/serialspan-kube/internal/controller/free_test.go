package controller

import (
	"strings"
	"testing"
	"testing/synctest"

	events "k8s.io/api/events/v1"
	resource "k8s.io/api/resource/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	kubetesting "k8s.io/client-go/testing"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/cmd/serialspan-kube/internal/serialdevice"
)

func TestFree(t *testing.T) {
	for _, c := range []struct {
		ready, user string
		want        metav1.ConditionStatus
	}{
		{reasonPlugged, "", metav1.ConditionTrue},
		{reasonPlugged, "home/octoprint-1", metav1.ConditionFalse},
		{reasonAway, "", metav1.ConditionTrue},
		{reasonAway, "home/octoprint-1", metav1.ConditionFalse},
		{reasonNotHeard, "home/octoprint-1", metav1.ConditionFalse},
		{reasonNotHeard, "", metav1.ConditionUnknown},
		{reasonSeveral, "", metav1.ConditionUnknown},
		{reasonOther, "", metav1.ConditionUnknown},
	} {
		status := serialdevice.Status{User: c.user, Conditions: []metav1.Condition{{Type: serialdevice.Ready, Reason: c.ready}}}
		if free := freeOf(status, ""); free.Status != c.want {
			t.Errorf("%s, used by %q: Free is %+v, want %s", c.ready, c.user, free, c.want)
		}
	}
}

// wantWarned checks which kinds of objects received a LocalProgram event since the last call.
func (k *cluster) wantWarned(want string) {
	k.t.Helper()
	synctest.Wait()
	var kinds []string
	for _, a := range k.api.Actions() {
		if !a.Matches("create", "events") {
			continue
		}
		if e := a.(kubetesting.CreateAction).GetObject().(*events.Event); e.Reason == "LocalProgram" && strings.Contains(e.Note, "ser2net") {
			kinds = append(kinds, e.Regarding.Kind)
		}
	}
	k.api.ClearActions()
	if have := strings.Join(kinds, " "); have != want {
		k.t.Errorf("events about %q, want %q", have, want)
	}
}

// A pod gets one warning that a local program holds the port, regardless of whether the pod or the program started
// first.
func TestLocalProgram(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const isHeld = "False LocalProgram: a program on host shed holds the port: port /dev/ttyACM0 is in use by ser2net (pid 7); stop"
		held := entry("shed", client.DeviceInUse, "port /dev/ttyACM0 is in use by ser2net (pid 7)")
		k := newCluster(t, withClaims)
		k.sees(held)
		k.want("garage-zwave", serialdevice.Free, isHeld)
		k.want("garage-zwave", serialdevice.Ready, "True")
		k.wantWarned("SerialDevice")

		claim := &resource.ResourceClaim{ObjectMeta: metav1.ObjectMeta{Namespace: "home", Name: "zwave"}}
		claim.Status.ReservedFor = []resource.ResourceClaimConsumerReference{{Resource: "pods", Name: "zwave"}}
		claim.Status.Allocation = &resource.AllocationResult{}
		claim.Status.Allocation.Devices.Results = []resource.DeviceRequestAllocationResult{{Driver: serialdevice.Domain, Device: "garage-zwave"}}
		if err := k.api.Tracker().Add(claim); err != nil {
			t.Fatal(err)
		}
		k.want("garage-zwave", serialdevice.Free, isHeld)
		k.wantWarned("SerialDevice Pod")
		k.withoutAgent(2 * faultTime) // a change to a different status condition must not repeat the warning
		k.sees(held)
		k.wantWarned("")

		used, namesake := entry("shed", client.DeviceInUse, ""), stick("attic", "B2C3D4E5", client.DeviceInUse)
		used.User = "n1"
		k.sees(namesake, used)
		k.want("garage-zwave", serialdevice.Free, "False InUse: used by home/zwave")
		k.wantWarned("")
		k.sees(held)
		k.wantWarned("SerialDevice Pod")
	})
}
