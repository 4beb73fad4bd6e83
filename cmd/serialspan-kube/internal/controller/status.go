package controller

import (
	"cmp"
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/validation"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/cmd/serialspan-kube/internal/serialdevice"
	"github.com/serialspan/serialspan/registry/naming"
)

// The reasons of the condition Ready.
const (
	reasonPlugged  = "Plugged"
	reasonAway     = "Away"     // unplugged, or its node is not alive
	reasonFault    = "Fault"    // the message says why
	reasonOther    = "Other"    // another stick has the name
	reasonSeveral  = "Several"  // several sticks have the name, and none was chosen yet
	reasonNotHeard = "NotHeard" // no member publishes it
	reasonBadName  = "BadName"  // no device can have the name of the SerialDevice
)

// reasonLocalProgram is the reason of the condition Free, and of an event, while a program on the stick's host
// holds the port. The host refuses pods meanwhile.
const reasonLocalProgram = "LocalProgram"

// mostListed bounds the sticks in a message: a bad member can publish thousands.
const mostListed = 8

// lacksNodeName reports whether it is too early for serialdevice.HardwareOf. For a stick without a serial number,
// that needs the node's name. The agent may learn that name a moment later than the node's devices.
func lacksNodeName(d client.Device) bool {
	return !d.HasUniqueSerial() && d.State == client.DeviceAway && d.Node == d.NodeID.Short()
}

// hasValidName reports whether a ResourceSlice may have the name. With one other name the API server refuses
// the whole slice. Only releases up to 0.2.0 let people make such a SerialDevice.
func hasValidName(d serialdevice.SerialDevice) bool {
	return len(validation.IsDNS1123Label(d.Name)) == 0
}

// quote returns a text as JSON without single quotes. A stick may have any serial number.
func quote(s string) string {
	text, _ := json.Marshal(s) // never fails for a string
	return strings.ReplaceAll(string(text), "'", `\u0027`)
}

// statusOf returns the new status of a SerialDevice. named are all devices with its name. If Spec.Hardware is
// "", the SerialDevice is new, and Status.Hardware has the value for it.
func statusOf(d serialdevice.SerialDevice, named []client.Device) serialdevice.Status {
	isNew := d.Spec.Hardware == "" && areOneStick(named)
	if isNew {
		d.Spec.Hardware, d.Status = serialdevice.HardwareOf(named[0]), serialdevice.Status{}
	}
	s := serialdevice.Status{Hardware: d.Spec.Hardware}
	if s.Node, s.NodeID = d.LastNode(); s.NodeID != "" {
		s.Standby = d.Status.Standby
	}
	judge := func(status metav1.ConditionStatus, reason, message string) serialdevice.Status {
		s.Conditions = []metav1.Condition{{Type: serialdevice.Ready, Status: status, Reason: reason, Message: message}}
		return s
	}
	if !hasValidName(d) {
		return judge(metav1.ConditionFalse, reasonBadName, "no pod can get a device with this name, which has a dot or more than 63 characters; "+
			"delete this object, and replace each dot with '-', as shown by kubectl get serialdevices")
	}
	if len(named) == 0 {
		return judge(metav1.ConditionUnknown, reasonNotHeard, "no member of the cluster publishes it")
	}
	plugged := serialdevice.Plugged(named)
	stick, ok := d.Choose(named)
	switch {
	case d.Spec.Hardware == "":
		return judge(metav1.ConditionFalse, reasonSeveral, "several sticks have this name: "+offer(d, named))
	case !ok || stick.State == client.DeviceAway && len(plugged) > 0:
		return judge(metav1.ConditionFalse, reasonOther, "a different stick has this name: "+offer(d, named))
	}
	s.Kind, s.Node, s.User = stick.Kind, stick.Node, stick.User
	// An entry that is away may be that of a dead node, which the agent has heard of before the right one.
	if isNew || stick.State != client.DeviceAway {
		s.NodeID, s.Standby = stick.NodeID.String(), serialdevice.StandbyOf(stick)
	}
	switch stick.State {
	case client.DeviceAway:
		return judge(metav1.ConditionFalse, reasonAway, cmp.Or(stick.Detail, "unplugged, or its host is not responding"))
	case client.DeviceFault:
		return judge(metav1.ConditionFalse, reasonFault, stick.Detail)
	}
	message := "plugged in at " + stick.Node
	if stick.Name != d.Name {
		message += ", published as " + stick.Name
	}
	others := slices.DeleteFunc(plugged, func(e client.Device) bool { return e.NodeID == stick.NodeID && e.Name == stick.Name })
	if len(others) > 0 {
		message += "; pods cannot use these sticks with the same name until you publish them under different names: " + list(others, named)
	}
	return judge(metav1.ConditionTrue, reasonPlugged, message)
}

// localHolder returns a message if a program on the stick's host holds the port, and "" otherwise.
// s is the result of statusOf.
func localHolder(s serialdevice.Status, named []client.Device) string {
	d := serialdevice.SerialDevice{Spec: serialdevice.Spec{Hardware: s.Hardware}, Status: s}
	stick, ok := d.Choose(named)
	if !ok || stick.State != client.DeviceInUse || stick.User != "" {
		return ""
	}
	cause := "a program on host " + stick.Node + " holds the port"
	if stick.Detail != "" {
		cause += ": " + stick.Detail
	}
	return cause + "; stop that program so that pods can use the device"
}

// freeOf returns the condition Free for a status that has its user and the condition Ready. holder is the result
// of localHolder. It takes precedence, because a pod that has claimed the device is refused.
func freeOf(s serialdevice.Status, holder string) metav1.Condition {
	switch ready := meta.FindStatusCondition(s.Conditions, serialdevice.Ready); {
	case holder != "":
		return metav1.Condition{Type: serialdevice.Free, Status: metav1.ConditionFalse, Reason: reasonLocalProgram, Message: holder}
	case s.User != "":
		return metav1.Condition{Type: serialdevice.Free, Status: metav1.ConditionFalse, Reason: "InUse", Message: "used by " + s.User}
	case ready.Reason == reasonNotHeard || ready.Reason == reasonSeveral || ready.Reason == reasonOther || ready.Reason == reasonBadName:
		return metav1.Condition{Type: serialdevice.Free, Status: metav1.ConditionUnknown, Reason: ready.Reason, Message: "its stick is unknown; see the Ready condition"}
	}
	return metav1.Condition{Type: serialdevice.Free, Status: metav1.ConditionTrue, Reason: "Unused", Message: "not in use"}
}

// areOneStick reports whether there is one device, or one stick that was moved from node to node.
func areOneStick(named []client.Device) bool {
	return len(named) == 1 || len(named) > 1 && len(serialdevice.Plugged(named)) <= 1 &&
		!slices.ContainsFunc(named, func(e client.Device) bool { return !e.IsSameStick(named[0].Device) })
}

// offer lists the devices with a name, and ends with the command that accepts the first. Those that are plugged
// in come first.
func offer(d serialdevice.SerialDevice, named []client.Device) string {
	away := slices.DeleteFunc(slices.Clone(named), func(e client.Device) bool { return e.State != client.DeviceAway })
	all := append(serialdevice.Plugged(named), away...)
	first, when := all[0], "To accept the first"
	if node, id := d.LastNode(); id != "" && first.Node == node && first.NodeID.String() != id {
		when = fmt.Sprintf("Host %s previously had the NodeID %s. Only if you reinstalled it, accept the first", node, id)
	}
	return fmt.Sprintf("%s. %s: kubectl patch serialdevice %s --type=merge -p %s", list(all, named), when, d.Name,
		naming.ShellWord(`{"spec": {"hardware": `+quote(toAccept(first, named))+`}}`))
}

// list describes some of the devices with a name.
func list(some, named []client.Device) string {
	var texts []string
	for _, e := range some[:min(len(some), mostListed)] {
		state := "plugged in"
		if e.State == client.DeviceAway {
			state = "away"
		}
		texts = append(texts, quote(toAccept(e, named))+" is "+state)
	}
	return strings.Join(texts, ", ")
}

// toAccept returns the Spec.Hardware that means e, and no other of the devices with its name.
func toAccept(e client.Device, named []client.Device) string {
	hasTwin := slices.ContainsFunc(named, func(o client.Device) bool {
		return o.NodeID != e.NodeID && o.State != client.DeviceAway && o.Hardware.IsSameStick(e.Hardware)
	})
	if e.HasUniqueSerial() && !hasTwin {
		return serialdevice.HardwareOf(e)
	}
	return serialdevice.HardwareAtNodeID(e)
}

// since keeps the times of conditions that have not changed.
func since(before, now serialdevice.Status) serialdevice.Status {
	for i, c := range now.Conditions {
		now.Conditions[i].LastTransitionTime = metav1.Now().Rfc3339Copy()
		if old := meta.FindStatusCondition(before.Conditions, c.Type); old != nil && old.Status == c.Status {
			now.Conditions[i].LastTransitionTime = old.LastTransitionTime
		}
	}
	return now
}
