// Package controller tells Kubernetes which serial devices there are. It runs once in a Kubernetes cluster,
// on a node with an agent.
//
//	agent of this node ──▶ SerialDevice, for people       (serialdevice)
//	                  ├──▶ DeviceClass and ResourceSlices, for the scheduler
//	                  ├──▶ Service and NetworkPolicy, if the SerialDevice has service: true
//	                  └──▶ Events
//
// A ClusterRole of the chart owns these objects, so that Kubernetes removes them with the chart. SerialDevices
// have no owner, because their restrictions must survive an uninstall.
//
// Run owns all goroutines. One loop writes; the others only wake it.
package controller

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"sync/atomic"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/dynamic"
	"k8s.io/client-go/kubernetes"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/cmd/serialspan-kube/internal/serialdevice"
)

// Controller writes the objects. Set its fields before Run.
type Controller struct {
	// Role is the name of the ClusterRole that owns all objects.
	Role string
	// Namespace is the namespace of this program. Services are made there.
	Namespace string
	// Nodes selects the nodes that have a plugin, KEY=VALUE,...; empty: all have one.
	Nodes string
	// Failover is how long a node may be silent before its pods with a device are deleted; 0: for ever.
	Failover time.Duration
	// Services says that the pods of the plugin serve devices by TCP.
	Services bool
	// LacksPlugin says that the chart has left out the plugin, since it was rendered for an older Kubernetes.
	LacksPlugin bool
	// DefaultNamespaces is the Spec.Namespaces of the SerialDevices that this program creates.
	DefaultNamespaces []string
	// Secret is the object with the cluster secret for new nodes.
	Secret  Secret
	API     kubernetes.Interface
	Dynamic dynamic.Interface
	Log     *slog.Logger

	owner   metav1.OwnerReference
	changed chan struct{} // wakes the loop
	known   serialdevice.Store
	hosts   serialdevice.HostStore
	objects objects
	pods    holders // nil: this Kubernetes has no claims
	nodes   silence
	status  map[types.UID]serialdevice.Status // as written last
	faults  faults
	slices  sliceWriter // nil: nothing was published yet
	lacks   lacks

	restrictions restrictions
	steering     steering

	evictions evictions
	members   func(context.Context) ([]client.Node, error) // asks the agent

	slicesTold atomic.Pointer[time.Time] // when the last event of faultSlices was written
}

const (
	retryPause = time.Second
	// renewPause is how often all objects are written again, in case somebody has changed one.
	renewPause = 10 * time.Minute
	// secretPause is how often the cluster secret is checked, refused objects are tried again, and
	// the agent is asked for hosts that are away.
	secretPause = 10 * time.Second
	// membersTime is how long the agent may take to list the members.
	membersTime = 5 * time.Second
)

// Run writes until ctx is done.
func (c *Controller) Run(ctx context.Context) error {
	role, err := c.API.RbacV1().ClusterRoles().Get(ctx, c.Role, metav1.GetOptions{})
	if err != nil {
		return fmt.Errorf("find the ClusterRole that owns all objects: %w", err)
	}
	c.owner = metav1.OwnerReference{APIVersion: "rbac.authorization.k8s.io/v1", Kind: "ClusterRole", Name: role.Name, UID: role.UID}
	c.changed, c.faults, c.status = make(chan struct{}, 1), faults{}, map[types.UID]serialdevice.Status{}
	c.members = client.New(client.Config{}).Nodes
	if err := c.Secret.provide(ctx, c); err != nil {
		return err
	}
	if err := c.watchHosts(ctx); err != nil {
		return err
	}
	if err := c.open(ctx); err != nil { // before watch, which reads the SerialDevices
		return err
	}
	ctx, end := context.WithCancel(ctx)
	found, ended := make(chan answer), make(chan struct{})
	go func() {
		defer close(ended)
		c.watch(ctx, found)
	}()
	defer func() {
		end()
		<-ended
		if c.slices != nil {
			c.slices.Stop()
		}
	}()
	c.loop(ctx, found)
	return nil
}

// answer is what the agent knows, or why it cannot be asked.
type answer struct {
	devices []client.Device
	err     error
}

// loop writes after each change, until ctx is done. While no agent runs, the last devices stay.
func (c *Controller) loop(ctx context.Context, found <-chan answer) {
	renew, look := time.NewTicker(renewPause), time.NewTicker(secretPause)
	defer renew.Stop()
	defer look.Stop()
	c.evictions, c.restrictions = evictions{}, restrictions{}
	write := c.writeFaults
	var retry <-chan time.Time
	for {
		select {
		case <-ctx.Done():
			return
		case a := <-found:
			changed := c.noteAgent(ctx, a.err)
			if a.err == nil {
				write = func(ctx context.Context) error { return c.write(ctx, a.devices) }
			} else if c.evictions.restart(); !changed {
				continue
			}
		case <-c.evictions.next():
			c.evictions.confirmUnplugs()
		case <-c.changed:
		case <-retry:
		case <-renew.C:
			c.objects.forget()
			c.steering.isProbed = false // Kubernetes may have been upgraded
		case <-look.C:
			isEvicting := c.confirmAbsences(ctx)
			if !c.noteFault(ctx, faultSecret, c.Secret.renew(ctx, c)) && len(c.objects.refused) == 0 && !isEvicting {
				continue
			}
		}
		err := write(ctx)
		if c.noteFault(ctx, faultWrite, err) {
			c.wake()
		}
		if err != nil {
			retry = time.After(retryPause)
		}
	}
}

// confirmAbsences reports whether a pod has to end, since the host of its device has been away for too long.
func (c *Controller) confirmAbsences(ctx context.Context) bool {
	if !c.evictions.awaitsHost() {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, membersTime)
	defer cancel()
	members, _ := c.members(ctx) // none after an error, which the watch of devices reports
	return c.evictions.confirm(members)
}

// wake makes the loop look at everything again.
func (c *Controller) wake() {
	select {
	case c.changed <- struct{}{}:
	default:
	}
}

// open finds out which objects there are, and what this version of Kubernetes can do.
func (c *Controller) open(ctx context.Context) (err error) {
	if c.known, err = serialdevice.Watch(ctx, c.Dynamic, c.wake); err != nil {
		return err
	}
	c.lacks.plugin = c.LacksPlugin
	if _, err = c.API.Discovery().ServerResourcesForGroupVersion("resource.k8s.io/v1"); apierrors.IsNotFound(err) {
		c.Log.Warn("pods cannot claim devices in this version of Kubernetes, only Services are available", "err", err)
		c.lacks.claims = true
	} else if err == nil {
		c.pods, err = watchHolders(ctx, c.API, c.wake)
	}
	if err != nil && !c.lacks.claims {
		return fmt.Errorf("detect Kubernetes features: %w", err)
	}
	if c.Failover > 0 {
		if c.nodes, err = watchSilence(ctx, c.API, c.wake); err != nil {
			return err
		}
	}
	c.objects, err = findObjects(ctx, c.Dynamic, c.Namespace, !c.lacks.claims)
	return err
}

// watch sends the devices that the agent knows, at once and after each change. While no agent runs, or while it
// is locked out, it sends an error every retryPause.
func (c *Controller) watch(ctx context.Context, found chan<- answer) {
	send := func(a answer) {
		select {
		case found <- a:
		case <-ctx.Done():
		}
	}
	for ctx.Err() == nil {
		err := watchAsMember(ctx, client.New(client.Config{}), c.checkAgent, func(all []client.Device) { send(answer{devices: all}) })
		if err != nil {
			send(answer{err: err})
		}
		select {
		case <-time.After(retryPause):
		case <-ctx.Done():
		}
	}
}

// write brings all objects up to date.
func (c *Controller) write(ctx context.Context, devices []client.Device) error {
	known, failed := c.current()
	if !c.hosts.HasAll() && slices.ContainsFunc(known, serialdevice.SerialDevice.IsDeclared) {
		return errors.Join(errNoHosts, c.writeFaults(ctx))
	}
	c.restrictions.note(known)
	var all []serialdevice.SerialDevice
	ports, hosts := usedPorts(known), c.hosts.All()
	for _, p := range c.pair(known, devices) {
		if p.IsDeclared() {
			p = accept(p, hosts)
		}
		d, err := c.writeDevice(ctx, p, ports, hosts)
		failed = errors.Join(failed, err)
		if d.UID != "" && hasValidName(d) {
			all = append(all, d)
			if !c.lacks.claims {
				c.evictions.note(d, p.named)
			}
		}
	}
	c.evictions.keep(all)
	wanted := map[place]any{}
	for _, d := range all {
		if !c.lacks.claims {
			wanted[place{classes, d.Name + "." + serialdevice.Domain}] = c.classOf(d)
		}
		if d.Status.IsListening() {
			wanted[place{services, d.Name}], wanted[place{policies, d.Name}] = c.serviceOf(d), c.policyOf(d)
		}
	}
	refused := c.objects.refused
	failed = errors.Join(failed, c.objects.write(ctx, wanted))
	if !maps.EqualFunc(refused, c.objects.refused, func(error, error) bool { return true }) {
		c.wake() // for the condition Served
	}
	if lacks := !c.objects.hasLimits; lacks != c.lacks.limits {
		c.lacks.limits = lacks
		c.wake()
	}
	if !c.lacks.claims {
		failed = errors.Join(failed, c.publish(ctx, all))
	}
	return errors.Join(failed, c.failOver(ctx))
}
