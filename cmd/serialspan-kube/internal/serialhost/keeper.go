// Package serialhost connects the agent of a Node with Kubernetes. It gives the agent the rules of its SerialDevices,
// and writes the Node's SerialHost.
//
//	SerialDevices, SerialHosts ──▶ PUT /v1/declared ──▶ agent ──▶ status ──▶ SerialHost of this Node
//
// Keeper.Run owns both goroutines. One writes, and the other watches the agent.
package serialhost

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"reflect"
	"slices"
	"sync"
	"time"

	authentication "k8s.io/api/authentication/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/dynamic"
	"k8s.io/client-go/kubernetes"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/cmd/serialspan-kube/internal/serialdevice"
)

// retryPause is the wait after the agent or the API server has failed.
const retryPause = time.Second

// Agent is the part of client.Client that a Keeper needs.
type Agent interface {
	Watch(ctx context.Context, list client.List, each func(text []byte) error) error
	Declare(ctx context.Context, request client.DeclareRequest) error
}

// Keeper keeps one Node's declarations and SerialHost up to date. Set its fields before Run.
type Keeper struct {
	Agent   Agent
	API     kubernetes.Interface
	Dynamic dynamic.Interface
	Devices serialdevice.Store
	Hosts   serialdevice.HostStore
	Held    func() []string // returns the devices that pods on this Node have
	Changed <-chan struct{} // signals a change of Devices, Hosts or Held
	Log     *slog.Logger

	node    metav1.OwnerReference   // zero until findNode has succeeded
	last    serialdevice.HostStatus // the last known status, for the time when the object is missing
	sent    *client.DeclareRequest  // what the running agent has received; nil if that is unknown
	refusal error                   // the agent's response to sent
}

// Run works until ctx is done. Only one Keeper may run on a Node, since each list replaces the previous one.
func (k *Keeper) Run(ctx context.Context) {
	var watching sync.WaitGroup
	defer watching.Wait()
	statuses := make(chan *client.StatusAnswer)
	watching.Go(func() { k.watchAgent(ctx, statuses) })

	var agent *client.StatusAnswer
	select {
	case agent = <-statuses:
	case <-ctx.Done():
	}
	for ctx.Err() == nil {
		var retry <-chan time.Time
		if err := k.write(ctx, agent); err != nil && ctx.Err() == nil {
			k.Log.Warn("cannot update this node's SerialHost or declared devices", "err", err)
			retry = time.After(retryPause)
		}

		select {
		case agent = <-statuses:
		case <-k.Changed:
		case <-retry:
		case <-ctx.Done():
		}
	}
}

// watchAgent sends the agent's status at once and after each change. While no agent runs, it sends nil every retryPause.
func (k *Keeper) watchAgent(ctx context.Context, statuses chan<- *client.StatusAnswer) {
	send := func(status *client.StatusAnswer) {
		select {
		case statuses <- status:
		case <-ctx.Done():
		}
	}

	for ctx.Err() == nil {
		_ = k.Agent.Watch(ctx, client.ListStatus, func(text []byte) error { // the SerialHost reports a missing agent
			status := new(client.StatusAnswer)
			if err := json.Unmarshal(text, status); err != nil {
				return err
			}
			send(status)
			return nil
		})
		send(nil)

		select {
		case <-time.After(retryPause):
		case <-ctx.Done():
		}
	}
}

// write brings the agent and the SerialHost up to date. agent is nil if none is running.
func (k *Keeper) write(ctx context.Context, agent *client.StatusAnswer) error {
	if agent == nil {
		k.sent, k.refusal = nil, nil
	}
	if !k.Devices.HasAll() || !k.Hosts.HasAll() { // an incomplete list would withdraw rules
		return errors.New("the API server has not listed the SerialDevices and SerialHosts yet")
	}
	if err := k.findNode(ctx); err != nil {
		return err
	}

	devices, _ := k.Devices.All() // the controller reports an unreadable object, which must not block the others
	hosts := k.Hosts.All()
	stored, exists := hosts[k.node.Name]
	if exists {
		k.last = stored
	}
	now := statusOf(agent, k.last)
	hosts[k.node.Name] = now

	var failed error
	if agent != nil {
		request := requestFor(k.node.Name, devices, hosts)
		failed = k.declare(ctx, request)
		if err := cmp.Or(failed, k.refusal); err != nil && len(request.Devices) > 0 {
			now = withProblems(now, notDeclared(agent.Version, err))
		}
		now = withProblems(now, refusedPods(k.Held(), devices, now.NodeID, hosts)...)
	}

	if exists && isSame(stored, now) {
		return failed
	}
	return errors.Join(failed, k.apply(ctx, now))
}

// findNode asks the API server to which Node this pod's token is bound. The admission policy sees the same name.
func (k *Keeper) findNode(ctx context.Context) error {
	if k.node.Name != "" {
		return nil
	}
	self, err := k.API.AuthenticationV1().SelfSubjectReviews().Create(ctx, &authentication.SelfSubjectReview{}, metav1.CreateOptions{})
	if err != nil {
		return fmt.Errorf("find this pod's node: %w", err)
	}

	extra := self.Status.UserInfo.Extra
	name, uid := extra["authentication.kubernetes.io/node-name"], extra["authentication.kubernetes.io/node-uid"]
	if len(name) != 1 || len(uid) != 1 {
		return errors.New("find this pod's node: its token does not name one; use the token that the kubelet mounts")
	}
	k.node = metav1.OwnerReference{APIVersion: "v1", Kind: "Node", Name: name[0], UID: types.UID(uid[0])}
	return nil
}

// requestFor returns the declarations for a Node. The first rule that matches a port applies, so those with spec.node come
// first, and then the older ones: a new object must not take the port of an existing one.
func requestFor(node string, devices []serialdevice.SerialDevice, hosts serialdevice.Hosts) client.DeclareRequest {
	own := slices.DeleteFunc(slices.Clone(devices), func(d serialdevice.SerialDevice) bool { return !d.IsFor(node) })
	slices.SortStableFunc(own, func(a, b serialdevice.SerialDevice) int {
		return cmp.Or(cmp.Compare(b.Spec.Node, a.Spec.Node), a.CreationTimestamp.Compare(b.CreationTimestamp.Time))
	})

	request := client.DeclareRequest{Devices: []client.Declaration{}, Replaced: hosts.Replaced()}
	for _, d := range own {
		request.Devices = append(request.Devices, d.Declaration(hosts))
	}
	return request
}

// declare sends the request unless the agent has it. It returns an error only if a retry may help.
func (k *Keeper) declare(ctx context.Context, request client.DeclareRequest) error {
	if k.sent != nil && reflect.DeepEqual(*k.sent, request) {
		return nil
	}

	err := k.Agent.Declare(ctx, request)
	if err != nil && !errors.Is(err, client.Invalid) && !errors.Is(err, client.Refused) {
		k.sent, k.refusal = nil, nil
		return err
	}
	k.sent, k.refusal = &request, err
	return nil
}

func (k *Keeper) apply(ctx context.Context, status serialdevice.HostStatus) error {
	host := serialdevice.Host{Status: status}
	host.SetGroupVersionKind(serialdevice.HostKind)
	host.Name, host.OwnerReferences = k.node.Name, []metav1.OwnerReference{k.node}

	text, err := json.Marshal(host)
	if err == nil {
		options := metav1.PatchOptions{FieldManager: serialdevice.Domain, Force: new(true)}
		_, err = k.Dynamic.Resource(serialdevice.HostResource).Patch(ctx, host.Name, types.ApplyPatchType, text, options)
	}
	if err != nil {
		return fmt.Errorf("write SerialHost %s: %w", host.Name, err)
	}
	k.last = status
	return nil
}
