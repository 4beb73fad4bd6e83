package controller

import (
	"context"
	"maps"
	"os"
	"slices"
	"strings"
	"time"

	core "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/serialspan/serialspan/cmd/serialspan-kube/internal/serialdevice"
)

// The faults of the controller. They are used as the reason in events and in the ControllerHealthy condition.
const (
	faultAgent     = "NoAgent"
	faultLockedOut = "AgentLockedOut"
	faultSecret    = "SecretNotRenewed"
	faultWrite     = "WriteFailed"
	faultSlices    = "SlicesNotWritten" // reported only as an event, because the ResourceSlice writer does not report successes
)

// faultTexts explains each fault, and says how to fix it.
var faultTexts = map[string]string{
	faultAgent:     "the controller cannot reach the agent on its node, so device status is out of date; check that agent",
	faultLockedOut: "the agent on the controller's node is locked out, so device status is out of date; see: kubectl describe serialhosts",
	faultSecret:    "new nodes are not getting the latest cluster secret; check the Secret, and the controller's permission to update it",
	faultWrite:     "the controller cannot write some objects; check its permissions and the cluster's admission policies",
	faultSlices:    "the scheduler is not receiving device updates; check the controller's permissions and the cluster's admission policies",
}

// faultTime is how long a fault must last before it is reported in an event. A restart of the agent takes
// less time.
const faultTime = 20 * time.Second

// fault is an ongoing failure.
type fault struct {
	began time.Time
	told  time.Time // when the last event was written; zero if there was none
	text  string    // the text of the last event
}

// faults holds the current faults, by reason. Only the loop in Run uses it.
type faults map[string]*fault

// noteFault records the result of an attempt; err is nil after a success. A fault that lasts gets an event, and
// another every renewPause, since Kubernetes deletes old events. noteFault reports whether the condition
// ControllerHealthy may have changed.
func (c *Controller) noteFault(ctx context.Context, reason string, err error) bool {
	f := c.faults[reason]
	switch {
	case err == nil || ctx.Err() != nil:
		delete(c.faults, reason)
		return f != nil && f.text != ""
	case f == nil:
		c.faults[reason] = &fault{began: time.Now()}
		c.Log.Warn(faultTexts[reason], "err", err)
		return false
	case time.Since(f.began) < faultTime || (f.text != "" && time.Since(f.told) < renewPause):
		return false
	}
	f.told, f.text = time.Now(), c.tellFault(ctx, reason, err)
	return true
}

// tellFault writes the event for a fault, and returns its text. The event refers to the controller's own pod.
func (c *Controller) tellFault(ctx context.Context, reason string, err error) string {
	c.Log.Warn(faultTexts[reason], "err", err)
	text := shorten(faultTexts[reason] + ": " + err.Error())
	name, _ := os.Hostname() // Kubernetes sets it to the name of the pod
	c.event(ctx, core.ObjectReference{APIVersion: "v1", Kind: "Pod", Namespace: c.Namespace, Name: name}, core.EventTypeWarning, reason, text)
	return text
}

// condition returns the ControllerHealthy condition, or nil if no fault has lasted for faultTime.
func (all faults) condition() []metav1.Condition {
	c := metav1.Condition{Type: serialdevice.ControllerHealthy, Status: metav1.ConditionFalse}
	var texts []string
	for _, reason := range slices.Backward(slices.Sorted(maps.Keys(all))) {
		if f := all[reason]; f.text != "" {
			c.Reason, texts = reason, append([]string{f.text}, texts...)
		}
	}
	if len(texts) == 0 {
		return nil
	}
	c.Message = strings.Join(texts, "\n")
	return []metav1.Condition{c}
}
