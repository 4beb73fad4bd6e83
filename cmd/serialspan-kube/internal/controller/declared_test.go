package controller

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	resource "k8s.io/api/resource/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/types"
	kubetesting "k8s.io/client-go/testing"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/cmd/serialspan-kube/internal/serialdevice"
	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/mesh/problem"
)

const (
	byPort   = `"spec": {"node": "garage", "rule": {"match": {"port": "1-1"}}}`
	bySerial = `"spec": {"rule": {"match": {"serial": "A1B2C3D4"}}}`
)

// declared returns a stick that the agent of a node publishes because of a SerialDevice.
func declared(node, serial string) client.Device {
	d := stick(node, serial, client.DeviceAvailable)
	d.IsDeclared = true
	return d
}

// vouch writes the SerialHost of the node that has d.
func (k *cluster) vouch(d client.Device, problems ...serialdevice.HostProblem) {
	k.t.Helper()
	host := serialdevice.Host{Status: serialdevice.HostStatus{NodeID: d.NodeID.String(), Problems: problems}}
	host.Name = d.Node
	host.SetGroupVersionKind(serialdevice.HostKind)
	fields, err := runtime.DefaultUnstructuredConverter.ToUnstructured(&host)
	if err == nil {
		_ = k.objects.Tracker().Delete(serialdevice.HostResource, "", host.Name) // it may not exist
		err = k.objects.Tracker().Add(&unstructured.Unstructured{Object: fields})
	}
	if err != nil {
		k.t.Fatal(err)
	}
	synctest.Wait()
}

// wantStick makes the agent report the devices, and checks that pods get the first.
func (k *cluster) wantStick(when string, devices ...client.Device) {
	k.t.Helper()
	k.found <- answer{devices: devices}
	d := k.want("garage-zwave", serialdevice.Ready, "True")
	if chosen, ok := d.Choose(devices); !ok || chosen.NodeID != devices[0].NodeID {
		k.t.Errorf("%s: pods get the stick at %s (%v), want the one at %s", when, chosen.NodeID, ok, devices[0].NodeID)
	}
}

// After a wipe, only the member for which the Node vouches gets the name, and the old card can return.
func TestDeclaredAfterWipe(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		k := newCluster(t)
		old, furnace := declared("garage", ""), declared("attic", "")
		wiped := reinstalled(old)
		k.vouch(old)
		k.vouch(furnace)
		k.add("garage-zwave", byPort)
		k.wantStick("first day", old, furnace)
		k.want("garage-zwave", serialdevice.Applied, "none")

		k.found <- answer{devices: []client.Device{dead(old), wiped, furnace}}
		k.want("garage-zwave", serialdevice.Ready, "False Away")

		k.vouch(wiped)
		k.wantStick("after the wipe", wiped, dead(old), furnace)
		k.vouch(old)
		k.wantStick("with the old card", old, dead(wiped), furnace)
	})
}

func TestDeclaredBySerial(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		k := newCluster(t)
		here, there := declared("garage", "A1B2C3D4"), declared("attic", "A1B2C3D4")
		k.vouch(here)
		k.vouch(there)
		k.add("garage-zwave", bySerial)

		k.found <- answer{devices: []client.Device{twin(here), twin(there)}}
		k.want("garage-zwave", serialdevice.Ready, "Unknown")
		k.want("garage-zwave", serialdevice.Applied, "False NotApplied: the serial number of the stick at garage is not unique")

		k.wantStick("alone", here)
		k.wantStick("moved", there, dead(here))
		k.wantStick("a twin appears", twin(there), twin(here))
	})
}

func TestApplied(t *testing.T) {
	invalid := serialdevice.HostProblem{Code: "config-declared-invalid", Device: "garage-zwave", Message: "bad line"}
	for name, test := range map[string]struct {
		spec         string
		isConfigured bool
		problem      serialdevice.HostProblem
		want         string
	}{
		"other problem":  {spec: byPort, problem: serialdevice.HostProblem{Code: "node-offline"}, want: "none"},
		"other device":   {spec: byPort, problem: serialdevice.HostProblem{Code: "config-declared-invalid", Device: "pump"}, want: "none"},
		"keyword":        {spec: `"spec": {"node": "garage", "rule": {"match": {"port": "1-1"}, "allow": ["garage"], "allow_read": ["all"]}}`, want: "none"},
		"invalid":        {spec: byPort, problem: invalid, want: "False NotApplied: node garage: bad line"},
		"older agent":    {spec: byPort, problem: serialdevice.HostProblem{Code: serialdevice.CodeNotDeclared, Message: "too old"}, want: "False NotApplied: node garage: too old"},
		"shadowed":       {spec: byPort, isConfigured: true, want: "False NotApplied: the configuration of host garage"},
		"unknown node":   {spec: strings.Replace(byPort, "garage", "garag", 1), want: `False NotApplied: there is no SerialHost "garag"`},
		"unknown reader": {spec: `"spec": {"node": "garage", "rule": {"match": {"port": "1-1"}, "allow_read": ["servr"]}}`, want: `False NotApplied: spec.rule lists "servr"`},
		"lone gateway":   {spec: `"spec": {"rule": {"connect": "tcp://192.0.2.1:1", "standby": false}}`, want: "False NotApplied: all nodes would connect"},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				k, d := newCluster(t), declared("garage", "")
				d.IsDeclared = !test.isConfigured
				k.vouch(d, test.problem)
				k.add("garage-zwave", test.spec)
				k.found <- answer{devices: []client.Device{d}}
				k.want("garage-zwave", serialdevice.Applied, test.want)
			})
		})
	}
}

// Deleting an object lifts no restriction, and defaultNamespaces applies only to objects that the controller creates.
func TestNamespacesOfNewObjects(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		k := newCluster(t, func(k *cluster) { k.defaultNamespaces = []string{"default"} })
		devices := []client.Device{stick("a", "", 0), stick("b", "", 0), stick("c", "", 0), declared("d", "")}
		for i, name := range []string{"new", "restricted", "open", "declared"} {
			devices[i].Name = name
		}
		k.add("restricted", `"spec": {"namespaces": ["home"]}`)
		k.add("open", `"spec": {}`)
		k.found <- answer{devices: devices}
		synctest.Wait()

		objects := k.objects.Resource(serialdevice.Resource)
		if err := objects.Delete(t.Context(), "restricted", metav1.DeleteOptions{}); err != nil {
			t.Fatal(err)
		}
		for name, want := range map[string][]string{"new": {"default"}, "restricted": {"home"}, "open": nil} {
			if d := k.want(name, serialdevice.Applied, "none"); !slices.Equal(d.Spec.Namespaces, want) || len(d.OwnerReferences) > 0 {
				t.Errorf("%s has the namespaces %v and the owners %v, want %v and none", name, d.Spec.Namespaces, d.OwnerReferences, want)
			}
		}
		if _, err := objects.Get(t.Context(), "declared", metav1.GetOptions{}); !apierrors.IsNotFound(err) {
			t.Errorf("the controller has created the object of a declared device (%v), want none", err)
		}
	})
}

// Release 0.12.0 made the chart's ClusterRole the owner, so an uninstall would delete the object.
func TestOwnerIsRemoved(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		k := newCluster(t)
		k.add("lock", `"spec": {}`)
		patch := []byte(`{"metadata": {"ownerReferences": [{"name": "serialspan", "uid": "role"}, {"name": "other", "uid": "other"}]}}`)
		if _, err := k.objects.Resource(serialdevice.Resource).Patch(t.Context(), "lock", types.MergePatchType, patch, metav1.PatchOptions{}); err != nil {
			t.Fatal(err)
		}
		k.publish("lock")
		if got := k.want("lock", serialdevice.Ready, "True").OwnerReferences; len(got) != 1 || got[0].Name != "other" {
			t.Errorf("got the owners %v, want only other", got)
		}
	})
}

func TestHolderProblems(t *testing.T) {
	d := object("")
	d.Spec.Namespaces = []string{"home"}
	refused := func(device string) serialdevice.Hosts {
		return serialdevice.Hosts{"n2": {Problems: []serialdevice.HostProblem{{Code: serialdevice.CodePodNotAllowed, Device: device}}}}
	}

	for _, test := range []struct {
		namespace string
		hosts     serialdevice.Hosts
		want      string
	}{{"home", nil, "InUse"}, {"home", refused("pump"), "InUse"}, {"guest", nil, reasonNotListed}, {"home", refused(d.Name), reasonNotAllowed}} {
		if got := withHolderProblem(metav1.Condition{Reason: "InUse"}, d, test.namespace, "app", test.hosts); got.Reason != test.want {
			t.Errorf("pod in %s with the hosts %v: got the reason %s, want %s", test.namespace, test.hosts, got.Reason, test.want)
		}
	}
}

func TestSteering(t *testing.T) {
	for _, test := range []struct {
		allow       string
		isSupported bool
		want        string
	}{
		{`["attic"]`, true, "In [attic]"},
		{fmt.Sprintf(`["attic", %q]`, declared("server", "").NodeID), true, "NotIn [garage]"},
		{`["unknown"]`, true, "In [attic] NotIn [attic]"},
		{`["all"]`, true, "whole pool"},
		{`["attic", "garage", "server"]`, true, "whole pool"},
		{`["attic"]`, false, "whole pool"},
	} {
		synctest.Test(t, func(t *testing.T) {
			k := newCluster(t, withClaims, func(k *cluster) {
				k.api.PrependReactor("create", "resourceslices", func(a kubetesting.Action) (bool, runtime.Object, error) {
					if !test.isSupported {
						return true, nil, apierrors.NewInvalid(resource.SchemeGroupVersion.WithKind("ResourceSlice").GroupKind(), "probe", nil)
					}
					return true, a.(kubetesting.CreateAction).GetObject(), nil
				})
			})
			for _, node := range []string{"attic", "garage", "server"} {
				k.vouch(declared(node, ""))
			}
			k.add("garage-zwave", `"spec": {"node": "garage", "rule": {"match": {"port": "1-1"}, "allow": `+test.allow+`}}`)
			k.add("other", `"spec": {}`)
			k.wantStick("at first", declared("garage", ""))

			pool := k.slices.last.Load().Pools[serialdevice.Pool]
			got, entries := []string{"whole pool"}, pool.Slices[0].Devices
			if !pool.AllNodes {
				got = nil
				for _, r := range entries[0].NodeSelector.NodeSelectorTerms[0].MatchFields {
					got = append(got, fmt.Sprint(r.Operator, " ", r.Values))
				}
			}
			if strings.Join(got, " ") != test.want || pool.AllNodes == (entries[1].AllNodes != nil) {
				t.Errorf("allow %s: got the nodes %q and the other device %+v, want %q, and all nodes for the other", test.allow, got, entries[1], test.want)
			}
		})
	}
}

func TestCheckMember(t *testing.T) {
	self, other := identity.NodeID{1}, identity.NodeID{2}
	for name, test := range map[string]struct {
		code          problem.Code
		members       int
		hosts         serialdevice.Hosts
		wantLockedOut bool
	}{
		"outdated secret":         {problem.SecretOutdated, 3, nil, true},
		"removed":                 {problem.IdentityRemoved, 3, nil, true},
		"never met the others":    {"", 1, serialdevice.Hosts{"n2": {NodeID: other.String()}}, true},
		"others are offline":      {problem.NodeOffline, 2, serialdevice.Hosts{"n2": {NodeID: other.String()}}, false},
		"only node, just wiped":   {"", 1, serialdevice.Hosts{"n1": {NodeID: other.String()}}, false},
		"only node, another name": {"", 1, serialdevice.Hosts{"n1.lan": {NodeID: self.String()}}, false},
		"other node has no agent": {"", 1, serialdevice.Hosts{"n2": {}}, false},
	} {
		status := client.StatusAnswer{Nodes: make([]client.Node, test.members)}
		status.Node, status.ID, status.ProblemDetails = "n1", self, []client.Problem{{Code: test.code}}
		devices := []serialdevice.SerialDevice{deviceAt(other, metav1.ConditionTrue)}
		if err := checkMember(status, test.hosts, devices); errors.Is(err, errLockedOut) != test.wantLockedOut {
			t.Errorf("%s: got %v, want locked out to be %v", name, err, test.wantLockedOut)
		}
	}
}

// deviceAt returns a SerialDevice whose stick was last seen at a member.
func deviceAt(member identity.NodeID, ready metav1.ConditionStatus) (d serialdevice.SerialDevice) {
	d.Status.NodeID, d.Status.Conditions = member.String(), []metav1.Condition{{Type: serialdevice.Ready, Status: ready}}
	return d
}

// One of two nodes has been off for over a week, so the agent has forgotten it, but its SerialHost is still there.
func TestLastNodeIsNotLockedOut(t *testing.T) {
	self, other := identity.NodeID{1}, identity.NodeID{2}
	status := client.StatusAnswer{Nodes: make([]client.Node, 1)}
	status.Node, status.ID = "n1", self
	hosts := serialdevice.Hosts{"n1": {NodeID: self.String()}, "n2": {NodeID: other.String()}}

	for name, devices := range map[string][]serialdevice.SerialDevice{
		"no device":          nil,
		"device on this one": {deviceAt(self, metav1.ConditionTrue)},
		"device on that one": {deviceAt(other, metav1.ConditionFalse), deviceAt(other, metav1.ConditionUnknown)},
	} {
		if err := checkMember(status, hosts, devices); err != nil {
			t.Errorf("%s: got %v, want no lockout", name, err)
		}
	}
}

// quietAgent reports one list of devices, and then no change.
type quietAgent struct{ isOutdated atomic.Bool }

func (a *quietAgent) Watch(ctx context.Context, _ client.List, each func([]byte) error) error {
	text, _ := json.Marshal(client.DevicesAnswer{})
	if err := each(text); err != nil {
		return err
	}
	<-ctx.Done()
	return nil
}

func (a *quietAgent) StatusAnswer(context.Context) (status client.StatusAnswer, _ error) {
	if a.isOutdated.Load() {
		status.ProblemDetails = []client.Problem{{Code: problem.SecretOutdated}}
	}
	return status, nil
}

// The controller notices a lockout that changes no device, takes no list from that agent, and keeps the last status.
func TestLockedOutAgent(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var agent quietAgent
		time.AfterFunc(time.Minute+time.Second, func() { agent.isOutdated.Store(true) })
		began, lists := time.Now(), 0
		judge := func(status client.StatusAnswer) error { return checkMember(status, nil, nil) }
		var err error
		for range 2 {
			err = watchAsMember(t.Context(), &agent, judge, func([]client.Device) { lists++ })
		}
		if !errors.Is(err, errLockedOut) || lists != 1 || time.Since(began) != time.Minute+secretPause {
			t.Fatalf("got %v after %v and %d lists, want a lockout after 70 s and 1 list", err, time.Since(began), lists)
		}

		k := newCluster(t)
		k.publish("lock")
		for range 2 * faultTime / retryPause {
			k.found <- answer{err: err}
			time.Sleep(retryPause)
		}
		k.want("lock", serialdevice.Ready, "True")
		k.want("lock", serialdevice.ControllerHealthy, "False AgentLockedOut")

		k.publish("lock")
		k.want("lock", serialdevice.ControllerHealthy, "none")
	})
}
