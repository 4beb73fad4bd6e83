package serialhost_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	authentication "k8s.io/api/authentication/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	dynamicfake "k8s.io/client-go/dynamic/fake"
	"k8s.io/client-go/kubernetes/fake"
	kubetesting "k8s.io/client-go/testing"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/bridge/profile"
	"github.com/serialspan/serialspan/cmd/serialspan-kube/internal/serialdevice"
	"github.com/serialspan/serialspan/cmd/serialspan-kube/internal/serialhost"
	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/mesh/problem"
	"github.com/serialspan/serialspan/registry"
)

var garageID, serverID, wipedID = identity.NodeID{1}, identity.NodeID{2}, identity.NodeID{3}

// node runs the Keeper of the Node garage, and plays its agent and the API server.
type node struct {
	t       *testing.T
	objects *dynamicfake.FakeDynamicClient // has the SerialHosts
	devices *dynamicfake.FakeDynamicClient // separate, because a delayed list blocks its whole client
	hosts   serialdevice.HostStore
	stop    func()

	mu       sync.Mutex
	status   *client.StatusAnswer // nil: no agent
	refusal  error
	held     []string
	requests []client.DeclareRequest
	writes   int
}

// newNode starts a Keeper. The API server lists the SerialHosts after listDelay.
func newNode(t *testing.T, listDelay time.Duration) *node {
	kinds := map[schema.GroupVersionResource]string{serialdevice.Resource: "SerialDeviceList", serialdevice.HostResource: "SerialHostList"}
	n := &node{t: t, objects: dynamicfake.NewSimpleDynamicClientWithCustomListKinds(runtime.NewScheme(), kinds), status: agentWith(garageID)}
	n.devices = dynamicfake.NewSimpleDynamicClientWithCustomListKinds(runtime.NewScheme(), kinds)
	n.objects.PrependReactor("list", "serialhosts", func(kubetesting.Action) (bool, runtime.Object, error) {
		time.Sleep(listDelay)
		return false, nil, nil
	})
	n.objects.PrependReactor("patch", "serialhosts", n.applyHost)
	api := fake.NewClientset()
	api.PrependReactor("create", "selfsubjectreviews", func(kubetesting.Action) (bool, runtime.Object, error) {
		self := new(authentication.SelfSubjectReview)
		self.Status.UserInfo.Extra = map[string]authentication.ExtraValue{"authentication.kubernetes.io/node-name": {"garage"}, "authentication.kubernetes.io/node-uid": {"uid"}}
		return true, self, nil
	})
	n.add("SerialHost", "server", fmt.Sprintf(`"status": {"nodeID": %q}`, serverID))

	changed := make(chan struct{}, 1)
	wake := func() {
		select {
		case changed <- struct{}{}:
		default:
		}
	}
	devices, err := serialdevice.Start(t.Context(), n.devices, wake)
	if err == nil {
		n.hosts, err = serialdevice.StartHosts(t.Context(), n.objects, wake)
	}
	if err != nil {
		t.Fatal(err)
	}

	keeper := serialhost.Keeper{Agent: n, API: api, Dynamic: n.objects, Devices: devices, Hosts: n.hosts, Held: n.heldDevices, Changed: changed, Log: slog.New(slog.DiscardHandler)}
	ctx, cancel := context.WithCancel(t.Context())
	var running sync.WaitGroup
	running.Go(func() { keeper.Run(ctx) })
	n.stop = func() {
		cancel()
		running.Wait()
	}
	t.Cleanup(n.stop)
	n.change(func() {})
	return n
}

func agentWith(id identity.NodeID) *client.StatusAnswer {
	return &client.StatusAnswer{Status: client.Status{ID: id, Node: "garage", Version: "1.0.0"}}
}

func (n *node) applyHost(a kubetesting.Action) (bool, runtime.Object, error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.writes++
	host := new(unstructured.Unstructured)
	if err := host.UnmarshalJSON(a.(kubetesting.PatchAction).GetPatch()); err != nil {
		return true, nil, err
	}
	if n.objects.Tracker().Update(serialdevice.HostResource, host, "") == nil {
		return true, host, nil
	}
	return true, host, n.objects.Tracker().Add(host)
}

// Watch reports the status every second, while there is an agent.
func (n *node) Watch(ctx context.Context, _ client.List, each func([]byte) error) error {
	for ctx.Err() == nil {
		n.mu.Lock()
		text, _ := json.Marshal(n.status)
		n.mu.Unlock()
		if string(text) == "null" {
			return errors.New("no agent")
		}
		if err := each(text); err != nil {
			return err
		}
		time.Sleep(time.Second)
	}
	return nil
}

func (n *node) Declare(_ context.Context, request client.DeclareRequest) error {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.requests = append(n.requests, request)
	return n.refusal
}

func (n *node) heldDevices() []string {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.held
}

// change calls do with the lock held, and waits until the Keeper has seen the result.
func (n *node) change(do func()) {
	n.mu.Lock()
	do()
	n.mu.Unlock()
	time.Sleep(2500 * time.Millisecond)
	synctest.Wait()
}

func (n *node) add(kind, name, fields string) {
	n.t.Helper()
	var object unstructured.Unstructured
	err := object.UnmarshalJSON(fmt.Appendf(nil, `{"apiVersion": "serialspan.io/v1alpha1", "kind": %q, "metadata": {"name": %q}, %s}`, kind, name, fields))
	server := map[string]*dynamicfake.FakeDynamicClient{"SerialHost": n.objects, "SerialDevice": n.devices}[kind]
	if err := errors.Join(err, server.Tracker().Add(&object)); err != nil {
		n.t.Fatal(err)
	}
	synctest.Wait()
}

func (n *node) host() serialdevice.HostStatus { return n.hosts.All()["garage"] }

// counts returns the number of requests to the agent and of writes to the API server, and the last request.
func (n *node) counts() (requests, writes int, last client.DeclareRequest) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if len(n.requests) > 0 {
		last = n.requests[len(n.requests)-1]
	}
	return len(n.requests), n.writes, last
}

func TestDeclarationsOfNode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNode(t, 0)
		for name, spec := range map[string]string{
			"any":        `{"rule": {"match": {"serial": "A"}, "allow": ["missing"]}}`,
			"gateway":    `{"rule": {"connect": "tcp://192.0.2.1:1", "standby": ["server"]}}`,
			"here":       `{"node": "garage", "namespaces": ["home"], "rule": {"allow": ["server"], "allow_read": ["garage"], "rs485": {"true": true}}}`,
			"no-standby": `{"rule": {"connect": "tcp://192.0.2.1:2"}}`,
			"there":      `{"node": "server", "rule": {"match": {"port": "1-1"}}}`,
			"undeclared": `{}`,
			"unreadable": `{"node": 5}`,
		} {
			n.add("SerialDevice", name, `"spec": `+spec)
		}

		var got []string
		_, _, last := n.counts()
		for _, d := range last.Devices {
			got = append(got, fmt.Sprintf("%s %v %s", d.Name, d.IsRestricted, d.Rule))
		}
		want := []string{
			fmt.Sprintf(`here true {"allow":[%q],"allow_read":[%q],"rs485":{"on":true}}`, serverID, garageID),
			`any false {"allow":["none"],"match":{"serial":"A"}}`,
			fmt.Sprintf(`gateway false {"connect":"tcp://192.0.2.1:1","standby":[%q]}`, serverID),
		}
		if !slices.Equal(got, want) {
			t.Errorf("got the declarations\n%s\nwant\n%s", strings.Join(got, "\n"), strings.Join(want, "\n"))
		}

		n.change(func() { n.held = []string{"here", "undeclared"} })
		if got := n.host().Problems; len(got) != 1 || got[0].Code != serialdevice.CodePodNotAllowed || got[0].Device != "here" {
			t.Errorf("got the problems %+v, want only pod-not-allowed for here", got)
		}
	})
}

// An incomplete list would withdraw rules, and a list from the previous plugin could be out of date.
func TestNoListBeforeSyncOrAfterStop(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNode(t, 2*time.Minute)
		time.Sleep(time.Minute)
		if requests, writes, _ := n.counts(); requests+writes != 0 {
			t.Errorf("before the sync: got %d lists and %d writes, want none", requests, writes)
		}

		time.Sleep(2 * time.Minute)
		n.stop()
		n.add("SerialDevice", "late", `"spec": {"node": "garage", "rule": {"match": {"port": "1-1"}}}`)
		if requests, _, _ := n.counts(); requests != 1 {
			t.Errorf("got %d lists, want only the one after the sync", requests)
		}
	})
}

func TestOlderAgent(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNode(t, 0)
		n.change(func() { n.status, n.refusal = nil, client.Errorf(client.Invalid, "", "not supported") })
		n.change(func() { n.status = agentWith(garageID) })
		if got := n.host().Codes; got != "" {
			t.Errorf("without declarations: got the problems %q, want none", got)
		}

		n.add("SerialDevice", "pump", `"spec": {"node": "garage", "rule": {"match": {"port": "1-1"}}}`)
		before, _, _ := n.counts()
		time.Sleep(time.Minute)
		if now, _, _ := n.counts(); n.host().Codes != serialdevice.CodeNotDeclared || now != before {
			t.Errorf("got the problems %q and %d retries, want not-declared and none", n.host().Codes, now-before)
		}

		n.change(func() { n.status, n.refusal = nil, nil })
		n.change(func() { n.status = agentWith(garageID) })
		if got := n.host().Codes; got != "" {
			t.Errorf("after the upgrade: got the problems %q, want none", got)
		}
	})
}

// A problem that only gets older causes no write.
func TestIdleHostWritesNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNode(t, 0)
		_, before, _ := n.counts()
		for _, age := range []string{"", " for 9s", " for 1m0s", " for more than 2m10s", " for 26h3m1s"} {
			n.change(func() {
				n.status.ProblemDetails = []client.Problem{
					{Code: problem.NodeOffline, Object: "host n2", Cause: "offline" + age, Next: "check it"},
					{Code: problem.AgentStrangeJoins, Object: "join messages", Cause: fmt.Sprint(len(age), " could not be decrypted")},
				}
			})
		}
		if _, writes, _ := n.counts(); writes != before+1 || n.host().Problems[1].Message != "host n2: offline; check it" {
			t.Errorf("got %d writes and the problems %+v, want 1 write and no age", writes-before, n.host().Problems)
		}

		n.change(func() { n.status.ProblemDetails[0].Object = "host n3" })
		if got := n.host().Problems[1].Message; !strings.HasPrefix(got, "host n3") {
			t.Errorf("got the problem %q, want the one of host n3", got)
		}
	})
}

func TestIdentitiesOfNode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNode(t, 0)
		want := func(when string, current identity.NodeID, replaced ...client.Replacement) {
			t.Helper()
			if _, _, last := n.counts(); n.host().NodeID != current.String() || !slices.Equal(last.Replaced, replaced) {
				t.Errorf("%s: got the NodeID %s and the replaced members %v, want %s and %v", when, n.host().NodeID, last.Replaced, current, replaced)
			}
		}

		n.change(func() { n.status = nil })
		want("agent is down", garageID)
		n.change(func() { n.status = agentWith(wipedID) })
		want("wiped", wipedID, client.Replacement{Previous: garageID, Current: wipedID})
		n.change(func() { n.status = agentWith(garageID) })
		want("old card is back", garageID, client.Replacement{Previous: wipedID, Current: garageID})
	})
}

// If the Node was deleted, only an offline member with its name and a declared device counts as its predecessor.
func TestPredecessorOfNewNode(t *testing.T) {
	for _, test := range []struct {
		name       string
		isDeclared bool
		state      client.NodeState
		want       int
	}{{"garage", true, client.NodeDead, 1}, {"garage", true, client.NodeAlive, 0}, {"garage", false, client.NodeDead, 0}, {"attic", true, client.NodeDead, 0}} {
		synctest.Test(t, func(t *testing.T) {
			n := newNode(t, 0)
			n.change(func() {
				n.status.Nodes = []client.Node{{ID: wipedID, State: test.state}}
				n.status.Devices = []client.Device{{Node: test.name, NodeID: wipedID, Device: registry.Device{IsDeclared: test.isDeclared}}}
			})
			if got := n.host().PreviousNodeIDs; len(got) != test.want {
				t.Errorf("%+v: got the previous NodeIDs %v, want %d", test, got, test.want)
			}
		})
	}
}

func TestMatchOfUnpublishedPorts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNode(t, 0)
		usb := func(serial, port string) client.SerialPort {
			return client.SerialPort{Next: "publish it", Candidate: profile.Candidate{Hardware: registry.Hardware{VID: "1a86", PID: "7523", Serial: serial, Port: port}}}
		}
		published := usb("B2C3D4E5", "1-4")
		published.Device = "pump"
		n.change(func() {
			n.status.Ports = []client.SerialPort{usb("", "1-1"), usb("A1B2C3D4", "1-2"), usb("B2C3D4E5", "1-3"), published}
		})

		var got []string
		for _, p := range n.host().Unpublished {
			got = append(got, strings.TrimPrefix(p.Match, `{vid: "1a86", pid: "7523", `))
		}
		if want := []string{`port: "1-1"}`, `serial: "A1B2C3D4"}`, `port: "1-3"}`}; !slices.Equal(got, want) {
			t.Errorf("got the matches %q, want %q", got, want)
		}
	})
}
