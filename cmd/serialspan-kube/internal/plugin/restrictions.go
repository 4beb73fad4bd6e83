package plugin

import (
	"context"
	"fmt"

	"github.com/serialspan/serialspan/cmd/serialspan-kube/internal/serialdevice"
)

// checkClaim returns an error if a new pod of the namespace may not have the device on this node. The admission policy
// and the scheduler check the same, but may have had older objects, and not every Kubernetes can select nodes.
func (p *Plugin) checkClaim(ctx context.Context, d serialdevice.SerialDevice, namespace string) error {
	if !d.Admits(namespace) {
		return fmt.Errorf("serial device %s is not available to pods in namespace %s; "+
			"an administrator can add it to spec.namespaces of the SerialDevice", d.Name, namespace)
	}
	if !d.IsDeclared() || !p.hosts.HasAll() {
		return nil
	}

	// Without an agent the pod starts and waits. The device's host checks allow in any case.
	status, err := p.agent.Status(ctx)
	if err == nil && !d.Allows(status.ID.String(), p.hosts.All()) {
		return fmt.Errorf("serial device %s is not available on this node; add the node to spec.rule.allow, or give the pod a nodeSelector", d.Name)
	}
	return nil
}

// heldDevices returns the names of the devices that pods on this node have.
func (p *Plugin) heldDevices() (names []string) {
	for _, s := range p.attacher.Statuses() {
		names = append(names, s.Device)
	}
	return names
}
