package controller

import (
	"cmp"
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/cmd/serialspan-kube/internal/serialdevice"
)

// The reasons of the condition Ready.
const (
	reasonPlugged  = "Plugged"
	reasonAway     = "Away"     // unplugged, or its node is not alive
	reasonFault    = "Fault"    // the message says why
	reasonOther    = "Other"    // another stick has the name
	reasonSeveral  = "Several"  // several sticks have the name, and none was chosen yet
	reasonNotHeard = "NotHeard" // no member publishes it
)

// hardwareOf returns a text that is different for each stick. A stick without a serial number has its USB
// port in it.
func hardwareOf(d client.Device) string {
	h := d.Hardware
	if h.VID == "" {
		return h.Path + " at " + d.Node
	}
	text := strings.TrimSpace(h.VID + ":" + h.PID + " " + h.Serial)
	if h.Interface != "" && h.Interface != "00" {
		text += " interface " + h.Interface
	}
	if !h.HasOwnSerial() {
		text += " port " + h.Port + " at " + d.Node
	}
	return text
}

// withPort adds port and node to a hardware text that has only a serial number, if that number is
// listed as not unique now. It does so only if one stick fits.
func withPort(hardware string, named []client.Device) string {
	var fit []string
	for _, d := range named {
		if text := hardwareOf(d); d.Hardware.HasListedSerial() && strings.HasPrefix(text, hardware+" port ") {
			fit = append(fit, text)
		}
	}
	if len(fit) != 1 {
		return hardware
	}
	return fit[0]
}

// lacksNodeName reports whether it is too early for hardwareOf. For a stick without a serial number,
// hardwareOf needs the node's name. The agent may learn that name a moment later than the node's devices.
func lacksNodeName(d client.Device) bool {
	return !d.Hardware.HasOwnSerial() && d.State == client.DeviceAway && d.Node == d.NodeID.Short()
}

// quote returns a text as JSON that is safe between single quotes in a shell. A stick may have any serial
// number.
func quote(s string) string {
	text, _ := json.Marshal(s) // never fails for a string
	return strings.ReplaceAll(string(text), "'", `\u0027`)
}

// statusOf returns the status of a SerialDevice. named are all devices with its name; the one with the
// hardware counts. If hardware is "", the SerialDevice is new, and statusOf also returns its hardware.
func statusOf(name, hardware string, named []client.Device) (string, serialdevice.Status) {
	var s serialdevice.Status
	judge := func(status metav1.ConditionStatus, reason, format string, args ...any) serialdevice.Status {
		s.Conditions = []metav1.Condition{{Type: serialdevice.Ready, Status: status, Reason: reason, Message: fmt.Sprintf(format, args...)}}
		return s
	}
	if len(named) == 0 {
		return hardware, judge(metav1.ConditionUnknown, reasonNotHeard, "no member of the cluster publishes it")
	}
	if hardware == "" && len(named) == 1 {
		hardware = hardwareOf(named[0])
	}
	hardware = withPort(hardware, named)
	at := slices.IndexFunc(named, func(d client.Device) bool { return hardwareOf(d) == hardware })
	if at < 0 {
		var others []string
		for _, d := range named {
			others = append(others, quote(hardwareOf(d)))
		}
		reason, what := reasonOther, "another stick has"
		if hardware == "" {
			reason, what = reasonSeveral, "several sticks have"
		}
		return hardware, judge(metav1.ConditionFalse, reason,
			`%s this name: %s. To take one: kubectl patch serialdevice %s --type=merge -p '{"spec": {"hardware": %s}}'`,
			what, strings.Join(others, ", "), name, quote(hardwareOf(named[0])))
	}
	d := named[at]
	s.Kind, s.Node, s.User = d.Kind, d.Node, d.User
	switch d.State {
	case client.DeviceAway:
		return hardware, judge(metav1.ConditionFalse, reasonAway, "%s", cmp.Or(d.Detail, "unplugged, or its node does not answer"))
	case client.DeviceFault:
		return hardware, judge(metav1.ConditionFalse, reasonFault, "%s", d.Detail)
	}
	return hardware, judge(metav1.ConditionTrue, reasonPlugged, "plugged in at %s", d.Node)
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
