package controller

import (
	"cmp"
	"context"
	"fmt"
	"strings"

	core "k8s.io/api/core/v1"
	events "k8s.io/api/events/v1"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/serialspan/serialspan/cmd/serialspan-kube/internal/serialdevice"
)

// eventOf returns the event for a change. reason is "" if there is none.
func eventOf(before, now serialdevice.Status) (kind, reason, note string) {
	was, is := meta.FindStatusCondition(before.Conditions, serialdevice.Ready), meta.FindStatusCondition(now.Conditions, serialdevice.Ready)
	switch {
	case was == nil: // a new device
		return "", "", ""
	case is.Status == metav1.ConditionTrue && before.Node != "" && before.Node != now.Node:
		return core.EventTypeNormal, "Moved", fmt.Sprintf("now plugged in at %s, previously at %s", now.Node, before.Node)
	case was.Reason == is.Reason:
		return "", "", ""
	case is.Status == metav1.ConditionTrue:
		return core.EventTypeNormal, "Back", is.Message
	}
	return core.EventTypeWarning, is.Reason, is.Message
}

// localProgramNote returns the note of an event when a local program takes the port, or when a pod claims
// the device while that program holds it. Otherwise it returns "".
func localProgramNote(before, now serialdevice.Status) string {
	was, is := meta.FindStatusCondition(before.Conditions, serialdevice.Free), meta.FindStatusCondition(now.Conditions, serialdevice.Free)
	if is == nil || is.Reason != reasonLocalProgram {
		return ""
	}
	wasHeld := was != nil && was.Reason == reasonLocalProgram
	hasNewPod := now.User != "" && now.User != before.User
	if wasHeld && !hasNewPod {
		return ""
	}
	return is.Message
}

// tell writes the events of a change.
func (c *Controller) tell(ctx context.Context, d serialdevice.SerialDevice, before serialdevice.Status) {
	if kind, reason, note := eventOf(before, d.Status); reason != "" {
		c.deviceEvent(ctx, d, kind, reason, note)
	}
	if note := localProgramNote(before, d.Status); note != "" {
		c.deviceEvent(ctx, d, core.EventTypeWarning, reasonLocalProgram, note)
	}
	was, is := meta.FindStatusCondition(before.Conditions, serialdevice.Free), meta.FindStatusCondition(d.Status.Conditions, serialdevice.Free)
	isBroken := is != nil && (is.Reason == reasonNotListed || is.Reason == reasonNotAllowed)
	if isBroken && (was == nil || was.Message != is.Message) {
		c.deviceEvent(ctx, d, core.EventTypeWarning, is.Reason, is.Message)
	}
}

// deviceEvent writes an event for the device and for the pod that has it.
func (c *Controller) deviceEvent(ctx context.Context, d serialdevice.SerialDevice, kind, reason, note string) {
	c.Log.Info("device has changed", "device", d.Name, "reason", reason, "note", note)
	c.event(ctx, referenceTo(d), kind, reason, note)
	if pod, ok := c.pods.of(d.Name); ok {
		c.event(ctx, pod, kind, reason, "serial device "+d.Name+": "+note)
	}
}

func referenceTo(d serialdevice.SerialDevice) core.ObjectReference {
	return core.ObjectReference{APIVersion: serialdevice.Kind.GroupVersion().String(), Kind: serialdevice.Kind.Kind, Name: d.Name, UID: d.UID}
}

// event writes an event about an object.
func (c *Controller) event(ctx context.Context, object core.ObjectReference, kind, reason, note string) {
	namespace := cmp.Or(object.Namespace, metav1.NamespaceDefault) // kubectl looks there for events without a namespace
	_, err := c.API.EventsV1().Events(namespace).Create(ctx, &events.Event{
		ObjectMeta: metav1.ObjectMeta{GenerateName: object.Name + "-", Namespace: namespace},
		EventTime:  metav1.NowMicro(), Type: kind, Reason: reason, Action: reason, Note: shorten(note),
		Regarding: object, ReportingController: serialdevice.Domain, ReportingInstance: c.Namespace + "/controller",
	}, metav1.CreateOptions{})
	if err != nil {
		c.Log.Warn("could not write event", "reason", reason, "err", err)
	}
}

// mostInNote is how many bytes the API server allows in the note of an event.
const mostInNote = 1024

// shorten cuts a text to mostInNote, between two characters.
func shorten(text string) string { return strings.ToValidUTF8(text[:min(len(text), mostInNote)], "") }
