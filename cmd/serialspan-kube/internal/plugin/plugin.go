// Package plugin serves the kubelet of one node. A pod that claims a serial device gets a folder with
// a terminal. This program has the other side of the terminal.
//
// In a rolling update the next plugin starts while this one still runs. Package handover then passes
// the terminals on. Only the plugin that has the terminals serves the kubelet.
package plugin

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"sync"
	"time"

	"google.golang.org/grpc"
	resource "k8s.io/api/resource/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/dynamic"
	"k8s.io/client-go/kubernetes"
	"k8s.io/dynamic-resource-allocation/kubeletplugin"
	registration "k8s.io/kubelet/pkg/apis/pluginregistration/v1"

	"github.com/serialspan/serialspan/bridge/attach"
	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/bridge/handover"
	"github.com/serialspan/serialspan/bridge/use"
	"github.com/serialspan/serialspan/cmd/serialspan-kube/internal/serialdevice"
	"github.com/serialspan/serialspan/cmd/serialspan-kube/internal/serialhost"
)

// Plugin serves a kubelet. It makes the terminals of claimed devices and keeps them open. Set its
// fields before Run.
type Plugin struct {
	// Kubelet is the kubelet's folder. It has the same path inside and outside of the container.
	Kubelet string
	// CDI is the folder in which the container runtime looks for devices.
	CDI string
	// Ready is an address that accepts connections while this program serves the kubelet.
	Ready string
	API   kubernetes.Interface
	// Dynamic reads the SerialDevices, which say which stick a name means.
	Dynamic dynamic.Interface
	Log     *slog.Logger

	agent    *client.Client
	attacher *attach.Attacher
	attached chan struct{} // capacity 1: there is a new terminal
	known    serialdevice.Store
	hosts    serialdevice.HostStore
	changed  chan struct{} // capacity 1: a SerialDevice, a SerialHost or the set of terminals has changed
	lost     sync.Map      // use.Status of terminals that restore could not make, by link
}

// listTime is how long a new plugin waits for the SerialDevices. Then it makes the terminals of running pods
// without them.
const listTime = 3 * time.Second

// replaceTime is how long a plugin that has passed on its terminals waits until Kubernetes ends it. If
// that doesn't happen, somebody has undone the update, and this plugin has to start again.
const replaceTime = time.Minute

func (p *Plugin) folder() string { return filepath.Join(p.Kubelet, "plugins", serialdevice.Domain) }

func (p *Plugin) pods() string { return filepath.Join(p.folder(), "pods") }

// Run serves the kubelet until ctx is done.
func (p *Plugin) Run(ctx context.Context) error {
	for _, dir := range []string{p.pods(), p.CDI} {
		if err := os.MkdirAll(dir, 0o755); err != nil {
			return err
		}
	}
	if err := os.Chmod(p.pods(), 0o700); err != nil { // every user of a pod may open its terminals, but no user of the node
		return err
	}
	p.changed = make(chan struct{}, 1)
	hosts, err := serialdevice.StartHosts(ctx, p.Dynamic, p.wake)
	if err != nil {
		return err
	}
	p.hosts = hosts
	if err := p.watchDevices(ctx); err != nil || ctx.Err() != nil {
		return err
	}
	store, err := handover.Open(ctx, filepath.Join(p.folder(), "terminals.sock"), p.Log)
	if err != nil {
		return err
	}
	p.agent, p.attached = client.New(client.Config{}), make(chan struct{}, 1)
	p.attacher = attach.New(attach.Config{
		Agent: p.agent, Query: p.known.Query(p.agent), Files: store, Devpts: devptsOf, Logger: p.Log,
		Memory: p.readMemory(), OnMemory: p.writeMemory,
	})
	if err := p.restore(); err != nil {
		return err
	}
	if err := store.Run(ctx, p.work); err != nil || ctx.Err() != nil {
		return err
	}
	select {
	case <-ctx.Done():
		return nil
	case <-time.After(replaceTime):
		return errors.New("another plugin took over the terminals, but this one was not stopped")
	}
}

// watchDevices keeps the SerialDevices up to date until ctx is done. It returns within listTime.
func (p *Plugin) watchDevices(ctx context.Context) (err error) {
	if p.known, err = serialdevice.Start(ctx, p.Dynamic, p.wake); err != nil {
		return err
	}
	soon, cancel := context.WithTimeout(ctx, listTime)
	defer cancel()
	if err := p.known.Wait(soon); err != nil {
		p.Log.Warn(notListed, "err", err)
	}
	return nil
}

// wake makes the serialhost.Keeper look at everything again.
func (p *Plugin) wake() {
	select {
	case p.changed <- struct{}{}:
	default:
	}
}

// restore makes the attachments of the plugin before this one, and removes the folders of others.
func (p *Plugin) restore() error {
	terminals, err := p.givenOut()
	if err != nil {
		return err
	}
	wanted := map[string]bool{}
	for _, t := range terminals {
		wanted[t.PTY.Link] = true
		if err := p.attach(t); err != nil {
			p.Log.Error("pod has lost its device; delete the pod", "device", t.Device, "path", t.PTY.Link, "err", err)
			p.lost.Store(t.PTY.Link, use.Status{Device: t.Device, State: use.Failed, Err: fmt.Errorf("the pod has lost its device; delete the pod: %w", err)})
		}
	}
	if err := p.removeOthers(wanted); err != nil {
		p.Log.Warn("cannot remove the directories of terminated pods", "err", err)
	}
	return nil
}

func (p *Plugin) attach(t terminal) error {
	if err := makeFolder(t.PTY.Link); err != nil {
		return err
	}
	_, err := p.attacher.Attach(t.AttachmentSpec, attach.Requester{Claim: t.Pod})
	if err != nil {
		return err
	}
	p.lost.Delete(t.PTY.Link)
	p.wake()
	select {
	case p.attached <- struct{}{}:
	default:
	}
	return nil
}

// work keeps the terminals open and serves the kubelet. It starts to serve after the terminals are
// there, and stops before they are closed, so that a prepared claim always has its terminal.
func (p *Plugin) work(ctx context.Context) error {
	holding, end := context.WithCancel(context.WithoutCancel(ctx))
	defer end()
	ended := make(chan error, 1)
	go func() { ended <- p.attacher.Run(holding) }()
	<-p.attacher.Started()
	var connecting sync.WaitGroup
	defer connecting.Wait()
	keeping, stopKeeping := context.WithCancel(ctx) // ends before a handover, so that only one plugin declares devices
	defer stopKeeping()
	connecting.Go(func() { p.keepConnections(holding) })
	host := serialhost.Keeper{
		Agent: p.agent, API: p.API, Dynamic: p.Dynamic, Devices: p.known, Hosts: p.hosts, Held: p.heldDevices, Changed: p.changed, Log: p.Log,
	}
	connecting.Go(func() { host.Run(keeping) })
	err := p.attacher.WaitSetUp(ctx)
	if err == nil {
		err = p.serve(ctx)
	}
	end()
	if ctx.Err() != nil {
		err = nil
	}
	return errors.Join(err, <-ended)
}

// serve answers the kubelet until ctx is done.
func (p *Plugin) serve(ctx context.Context) error {
	// The helper's own RegistrationStatus has no lock, so the plugin watches the kubelet's calls.
	accepted := make(chan struct{})
	accept := sync.OnceFunc(func() { close(accepted) })
	watch := func(ctx context.Context, request any, _ *grpc.UnaryServerInfo, handle grpc.UnaryHandler) (any, error) {
		if status, ok := request.(*registration.RegistrationStatus); ok && status.GetPluginRegistered() {
			accept()
		}
		return handle(ctx, request)
	}
	helper, err := kubeletplugin.Start(context.WithoutCancel(ctx), p,
		kubeletplugin.DriverName(serialdevice.Domain), kubeletplugin.KubeClient(p.API), kubeletplugin.GRPCInterceptor(watch),
		kubeletplugin.PluginDataDirectoryPath(p.folder()),
		kubeletplugin.RegistrarDirectoryPath(filepath.Join(p.Kubelet, "plugins_registry")),
	)
	if err != nil {
		return fmt.Errorf("serve the kubelet: %w", err)
	}
	defer helper.Stop()
	// While the kubelet refuses the plugin, its pod is not ready.
	select {
	case <-accepted:
	case <-ctx.Done():
		return nil
	}
	p.Log.Info("plugin is registered with the kubelet")
	ready, err := net.Listen("tcp", p.Ready)
	if err != nil {
		return fmt.Errorf("serve readiness probe: %w; set --ready to a free port", err)
	}
	defer ready.Close()
	<-ctx.Done()
	return nil
}

// PrepareResourceClaims makes the terminals for a pod that is about to start. It may be
// called again for the same claims.
func (p *Plugin) PrepareResourceClaims(ctx context.Context, claims []*resource.ResourceClaim) (map[types.UID]kubeletplugin.PrepareResult, error) {
	results := map[types.UID]kubeletplugin.PrepareResult{}
	for _, c := range claims {
		devices, err := p.prepare(ctx, c)
		if err != nil {
			err = fmt.Errorf("prepare claim %s/%s: %w", c.Namespace, c.Name, err)
		}
		results[c.UID] = kubeletplugin.PrepareResult{Devices: devices, Err: err}
	}
	return results, nil
}

func (p *Plugin) prepare(ctx context.Context, claim *resource.ResourceClaim) (prepared []kubeletplugin.Device, err error) {
	devices, err := devicesOf(claim, p.pods(), p.defaultsOf(ctx, claim))
	if err != nil {
		return nil, err
	}
	// Write this first: unprepare reads it to remove everything that is made below.
	if err := p.writeCDI(string(claim.UID), devices); err != nil {
		return nil, err
	}
	for _, d := range devices {
		if err := p.attach(d.terminal); err != nil {
			return nil, err
		}
		prepared = append(prepared, kubeletplugin.Device{
			Requests: []string{d.request}, PoolName: d.pool, DeviceName: d.terminal.Device,
			CDIDeviceIDs: []string{cdiKind + "=" + cdiName(string(claim.UID), d.terminal.Device)},
		})
		p.Log.Info("device assigned to a pod", "device", d.terminal.Device, "pod", d.terminal.Pod)
	}
	return prepared, nil
}

// UnprepareResourceClaims takes the terminals back after a pod has ended. It may be called
// again, and for claims that were never prepared.
func (p *Plugin) UnprepareResourceClaims(_ context.Context, claims []kubeletplugin.NamespacedObject) (map[types.UID]error, error) {
	results := map[types.UID]error{}
	for _, c := range claims {
		results[c.UID] = p.unprepare(string(c.UID))
	}
	return results, nil
}

func (p *Plugin) unprepare(claim string) error {
	terminals, err := readCDI(p.cdiPath(claim))
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil { // the next start removes the folders
		p.Log.Warn("releasing a claim whose terminals are unknown", "err", err)
		err = nil
	}
	for _, t := range terminals {
		p.lost.Delete(t.PTY.Link)
		if gone := p.attacher.Detach(t.PTY.Link); !errors.Is(gone, attach.ErrNoAttachment) {
			err = errors.Join(err, gone)
		}
		err = errors.Join(err, removeFolder(t.PTY.Link))
		p.Log.Info("device released from a pod", "device", t.Device)
	}
	p.wake()
	if err != nil {
		return err
	}
	return os.Remove(p.cdiPath(claim))
}

// HandleError implements kubeletplugin.DRAPlugin.
func (p *Plugin) HandleError(_ context.Context, err error, what string) {
	p.Log.Error(what, "err", err)
}
