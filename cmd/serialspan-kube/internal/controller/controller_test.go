package controller

import (
	"context"
	"errors"
	"log/slog"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/types"
	dynamicfake "k8s.io/client-go/dynamic/fake"
	"k8s.io/client-go/kubernetes/fake"
	kubetesting "k8s.io/client-go/testing"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/cmd/serialspan-kube/internal/serialdevice"
)

// cluster runs a controller against a fake API server in virtual time. By default, the server does not support
// ResourceClaims.
type cluster struct {
	t       *testing.T
	api     *fake.Clientset
	objects *dynamicfake.FakeDynamicClient
	found   chan answer
	refusal atomic.Pointer[apierrors.StatusError] // returned for writes to Services; nil lets them succeed
	members atomic.Pointer[[]client.Node]         // the agent's member list; nil makes the request fail
	stop    func()

	slices      keptSlices
	lacksPlugin bool
	secret      Secret

	defaultNamespaces []string
}

// newCluster calls the prepare functions and then starts a controller.
func newCluster(t *testing.T, prepare ...func(*cluster)) *cluster {
	kinds := map[schema.GroupVersionResource]string{serialdevice.Resource: "SerialDeviceList", services: "ServiceList", policies: "NetworkPolicyList", classes: "DeviceClassList"}
	kinds[serialdevice.HostResource] = "SerialHostList"
	k := &cluster{t: t, api: fake.NewClientset(), objects: dynamicfake.NewSimpleDynamicClientWithCustomListKinds(runtime.NewScheme(), kinds), found: make(chan answer)}

	k.api.PrependReactor("create", "events", func(kubetesting.Action) (bool, runtime.Object, error) { return true, nil, nil })
	k.objects.PrependReactor("create", "serialdevices", func(a kubetesting.Action) (bool, runtime.Object, error) {
		made := a.(kubetesting.CreateAction).GetObject().(*unstructured.Unstructured)
		made.SetUID(types.UID(made.GetName()))
		delete(made.Object, "status")
		return true, made, k.objects.Tracker().Add(made)
	})
	k.objects.PrependReactor("patch", "*", func(a kubetesting.Action) (bool, runtime.Object, error) {
		if err := k.refusal.Load(); err != nil && a.GetResource() == services {
			return true, nil, err
		}
		return a.GetResource() != serialdevice.Resource, &unstructured.Unstructured{}, nil
	})

	for _, change := range prepare {
		change(k)
	}
	k.start()
	t.Cleanup(func() { k.stop() })
	return k
}

func (k *cluster) start() {
	c := &Controller{
		Namespace: "serialspan", Services: true, API: k.api, Dynamic: k.objects, Log: slog.New(slog.DiscardHandler),
		changed: make(chan struct{}, 1), faults: faults{}, status: map[types.UID]serialdevice.Status{},
	}
	c.LacksPlugin, c.slices, c.Secret = k.lacksPlugin, &k.slices, k.secret
	c.DefaultNamespaces, c.owner.UID = k.defaultNamespaces, "role"
	c.members = func(context.Context) ([]client.Node, error) {
		if all := k.members.Load(); all != nil {
			return *all, nil
		}
		return nil, errors.New("no agent runs")
	}

	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	k.stop = func() {
		cancel()
		running.Wait()
	}
	if err := errors.Join(c.watchHosts(ctx), c.open(ctx)); err != nil {
		k.t.Fatal(err)
	}
	running.Go(func() { c.loop(ctx, k.found) })
}

// publish makes the agent report one available stick with the given name.
func (k *cluster) publish(name string) {
	d := stick("wyse1.home.arpa", "", client.DeviceAvailable)
	d.Name = name
	k.found <- answer{devices: []client.Device{d}}
}

// withoutAgent simulates an unreachable agent for the duration d.
func (k *cluster) withoutAgent(d time.Duration) {
	for began := time.Now(); time.Since(began) < d; time.Sleep(retryPause) {
		k.found <- answer{err: errors.New("no agent runs")}
	}
}

func (k *cluster) serve(name string) {
	k.t.Helper()
	synctest.Wait()
	patch := []byte(`{"spec": {"service": true, "namespaces": ["home"]}}`)
	if _, err := k.objects.Resource(serialdevice.Resource).Patch(k.t.Context(), name, types.MergePatchType, patch, metav1.PatchOptions{}); err != nil {
		k.t.Fatal(err)
	}
}

// want checks the prefix of a SerialDevice's condition, formatted as "STATUS REASON: MESSAGE". A missing condition
// is formatted as "none".
func (k *cluster) want(name, condition, begins string) serialdevice.SerialDevice {
	k.t.Helper()
	synctest.Wait()
	var d serialdevice.SerialDevice
	object, err := k.objects.Resource(serialdevice.Resource).Get(k.t.Context(), name, metav1.GetOptions{})
	if err == nil {
		err = runtime.DefaultUnstructuredConverter.FromUnstructured(object.Object, &d)
	}
	if err != nil {
		k.t.Fatal(err)
	}

	have := "none"
	if c := meta.FindStatusCondition(d.Status.Conditions, condition); c != nil {
		have = string(c.Status) + " " + c.Reason + ": " + c.Message
	}
	if !strings.HasPrefix(have, begins) {
		k.t.Errorf("%s of %s is %q, want %q", condition, name, have, begins)
	}
	return d
}

func (k *cluster) wantEvents(want int) {
	k.t.Helper()
	synctest.Wait()
	have := 0
	for _, a := range k.api.Actions() {
		if a.Matches("create", "events") {
			have++
		}
	}
	if have != want {
		k.t.Errorf("%d events, want %d", have, want)
	}
}

// A device gets a SerialDevice even if its name is not a valid Kubernetes name.
func TestDottedName(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		k := newCluster(t)
		k.publish("wyse1.home.arpa-serial")
		d := k.want("wyse1-home-arpa-serial", serialdevice.Ready, "True Plugged: plugged in at wyse1.home.arpa, published as wyse1.home.arpa-serial")
		if d.Spec.Hardware != "0658:0200 port 1-1 at wyse1.home.arpa" || d.Status.NodeID != stick("wyse1", "", 0).NodeID.String() {
			t.Errorf("got spec %+v and status %+v, want the stick's hardware and NodeID", d.Spec, d.Status)
		}
	})
}

// TestRefusedService: Served is false while the API server refuses the Service.
func TestRefusedService(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		k := newCluster(t)
		k.refusal.Store(apierrors.NewInvalid(schema.GroupKind{Kind: "Service"}, "3d-printer", nil))
		k.publish("3d-printer")
		k.serve("3d-printer")
		k.want("3d-printer", serialdevice.Served, "False Refused: before Kubernetes 1.36, a Service name must start with a letter")

		k.refusal.Store(apierrors.NewConflict(services.GroupResource(), "3d-printer", errors.New("another program manages it")))
		time.Sleep(time.Minute)
		if d := k.want("3d-printer", serialdevice.Served, "False Refused: fix the cause"); !d.Status.IsListening() {
			t.Error("the nodes stopped listening, although an earlier Service may still work")
		}
		k.want("3d-printer", serialdevice.ControllerHealthy, "none")

		k.refusal.Store(nil)
		time.Sleep(secretPause)
		k.want("3d-printer", serialdevice.Served, "True Service: tcp://3d-printer.serialspan:6638")
	})
}

// A persistent controller fault is reported in a condition and an event, but a brief one is not. The device stays
// Ready in both cases.
func TestPersistentFaults(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		k := newCluster(t)
		k.publish("lock")
		k.withoutAgent(faultTime - time.Second)
		k.want("lock", serialdevice.ControllerHealthy, "none")
		k.wantEvents(0)

		k.withoutAgent(time.Minute)
		k.want("lock", serialdevice.ControllerHealthy, "False NoAgent: the controller cannot reach the agent")
		k.want("lock", serialdevice.Ready, "True")
		k.wantEvents(1)
		k.withoutAgent(renewPause)
		k.wantEvents(2)

		k.publish("lock")
		k.want("lock", serialdevice.ControllerHealthy, "none")

		k.stop()
		k.start() // the new controller has never reached the agent
		k.withoutAgent(faultTime + time.Second)
		k.want("lock", serialdevice.ControllerHealthy, "False NoAgent")
		k.want("lock", serialdevice.Ready, "True")
		k.publish("lock")

		k.refusal.Store(apierrors.NewInternalError(errors.New("webhook does not answer")))
		k.serve("lock")
		time.Sleep(faultTime + time.Second)
		k.want("lock", serialdevice.ControllerHealthy, "False WriteFailed")
		k.refusal.Store(nil)
		time.Sleep(retryPause)
		k.want("lock", serialdevice.ControllerHealthy, "none")
	})
}

// Repeated failures to write a ResourceSlice produce a single event. A conflict produces none.
func TestRefusedSlices(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		k := newCluster(t)
		c := Controller{API: k.api, Log: slog.New(slog.DiscardHandler)}
		c.notPublished(t.Context(), apierrors.NewConflict(schema.GroupResource{}, "slice", errors.New("changed")), "update")
		k.wantEvents(0)
		for range 3 {
			c.notPublished(t.Context(), apierrors.NewForbidden(schema.GroupResource{}, "slice", errors.New("denied")), "update")
		}
		k.wantEvents(1)
	})
}
