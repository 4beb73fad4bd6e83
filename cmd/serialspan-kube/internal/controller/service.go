package controller

import (
	"cmp"
	"fmt"
	"slices"

	core "k8s.io/api/core/v1"
	networking "k8s.io/api/networking/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/intstr"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/bridge/profile"
	"github.com/serialspan/serialspan/bridge/session"
	"github.com/serialspan/serialspan/cmd/serialspan-kube/internal/serialdevice"
)

const (
	// servicePort is the port to which applications connect: tcp://garage-zwave.serialspan:6638.
	servicePort = 6638
	// modbusPort is the port to which Modbus TCP clients connect, if the device is a bus.
	modbusPort = 502
	// firstPort is the port on which the pods of the plugin serve the first device.
	firstPort = 7001
)

// plugins are the labels of the pods that serve devices by TCP, one on each node.
var plugins = map[string]string{serialdevice.Domain + "/part": "plugin"}

func usedPorts(devices []serialdevice.SerialDevice) map[int32]bool {
	used := map[int32]bool{}
	for _, d := range devices {
		used[d.Status.Port], used[d.Status.ModbusPort] = true, true
	}
	return used
}

// takePort returns a port that no device has, and marks it as used.
func takePort(used map[int32]bool) int32 {
	port := int32(firstPort)
	for used[port] {
		port++
	}
	used[port] = true
	return port
}

// isBus reports whether the stick is a Modbus bus. While the stick is not there, the last answer stays.
func (p pair) isBus() bool {
	stick, ok := p.Choose(p.named)
	hasModbus := ok && slices.Contains(stick.Capabilities, session.CapabilityModbus)
	if !ok || stick.State == client.DeviceAway {
		return hasModbus || p.Status.ModbusPort != 0
	}
	return hasModbus
}

// serve adds the condition Served to a status, and the ports behind the Service. A port never changes later.
func (c *Controller) serve(p pair, status serialdevice.Status, ports map[int32]bool) serialdevice.Status {
	d := p.SerialDevice
	status.Port, status.ModbusPort = d.Status.Port, d.Status.ModbusPort
	if !d.Spec.Service {
		return status
	}
	is := metav1.Condition{Type: serialdevice.Served, Status: metav1.ConditionTrue, Reason: "Service",
		Message: fmt.Sprintf("tcp://%s.%s:%d", d.Name, c.Namespace, servicePort)}
	switch _, mistake := d.Listeners(); {
	case !c.Services:
		is.Status, is.Reason, is.Message = metav1.ConditionFalse, "NotInstalled", "install the chart with service.enabled=true"
	case len(d.Spec.Namespaces) == 0:
		is.Status, is.Reason = metav1.ConditionFalse, "Namespaces"
		is.Message = "any pod could use the device: list the allowed namespaces in spec.namespaces"
	case mistake != nil:
		is.Status, is.Reason, is.Message = metav1.ConditionFalse, "Settings", shorten(mistake.Error())
	default:
		if status.Port == 0 {
			status.Port = takePort(ports)
		}
		if !p.isBus() {
			status.ModbusPort = 0
		} else if status.ModbusPort == 0 {
			status.ModbusPort = takePort(ports)
		}
		if status.ModbusPort != 0 {
			is.Message += fmt.Sprintf(" for Modbus RTU, and port %d for Modbus TCP", modbusPort)
		} else if profile.Busy(d.Spec.Busy) == profile.BusyShare {
			is.Message += "; for clients on several nodes, the device's rule needs busy: share too"
		}
	}
	if err := cmp.Or(c.objects.refused[place{services, d.Name}], c.objects.refused[place{policies, d.Name}]); err != nil && is.Status == metav1.ConditionTrue {
		next := "fix the cause, or publish the device under a different name"
		if apierrors.IsInvalid(err) && d.Name[0] <= '9' {
			next = "before Kubernetes 1.36, a Service name must start with a letter; publish the device under a name that does"
		}
		is.Status, is.Reason, is.Message = metav1.ConditionFalse, serialdevice.ServiceRefused, shorten(next+": "+err.Error())
	}
	status.Conditions = append(status.Conditions, is)
	return status
}

func (c *Controller) meta(name string) metav1.ObjectMeta {
	return metav1.ObjectMeta{Name: name, Namespace: c.Namespace, Labels: managed, OwnerReferences: []metav1.OwnerReference{c.owner}}
}

// portsOf returns the ports of a device's Service.
func portsOf(d serialdevice.SerialDevice) []core.ServicePort {
	ports := []core.ServicePort{{Name: "serial", Port: servicePort, Protocol: core.ProtocolTCP, TargetPort: intstr.FromInt32(d.Status.Port)}}
	if d.Status.ModbusPort != 0 {
		ports = append(ports, core.ServicePort{Name: "modbus", Port: modbusPort, Protocol: core.ProtocolTCP, TargetPort: intstr.FromInt32(d.Status.ModbusPort)})
	}
	return ports
}

// serviceOf returns the Service of a device. It connects an application with the pod on its own node. So the
// bytes leave the node only through SerialSpan, which encrypts them.
func (c *Controller) serviceOf(d serialdevice.SerialDevice) core.Service {
	local := core.ServiceInternalTrafficPolicyLocal
	return core.Service{
		TypeMeta: metav1.TypeMeta{APIVersion: "v1", Kind: "Service"}, ObjectMeta: c.meta(d.Name),
		Spec: core.ServiceSpec{Selector: plugins, InternalTrafficPolicy: &local, Ports: portsOf(d)},
	}
}

// policyOf returns the policy that lets pods of the device's namespaces connect. Another policy, of the chart,
// refuses all others.
func (c *Controller) policyOf(d serialdevice.SerialDevice) networking.NetworkPolicy {
	var ports []networking.NetworkPolicyPort
	for _, p := range portsOf(d) {
		ports = append(ports, networking.NetworkPolicyPort{Port: &p.TargetPort, Protocol: &p.Protocol})
	}
	return networking.NetworkPolicy{
		TypeMeta: metav1.TypeMeta{APIVersion: "networking.k8s.io/v1", Kind: "NetworkPolicy"}, ObjectMeta: c.meta(d.Name),
		Spec: networking.NetworkPolicySpec{
			PodSelector: metav1.LabelSelector{MatchLabels: plugins}, PolicyTypes: []networking.PolicyType{networking.PolicyTypeIngress},
			Ingress: []networking.NetworkPolicyIngressRule{{
				Ports: ports,
				From: []networking.NetworkPolicyPeer{{NamespaceSelector: &metav1.LabelSelector{MatchExpressions: []metav1.LabelSelectorRequirement{
					{Key: core.LabelMetadataName, Operator: metav1.LabelSelectorOpIn, Values: d.Spec.Namespaces},
				}}}},
			}},
		},
	}
}
