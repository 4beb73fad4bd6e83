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

// The faults of the controller, as reasons of events and of the condition ControllerHealthy.
const (
	faultAgent  = "NoAgent"
	faultSecret = "SecretNotRenewed"
	faultWrite  = "WriteFailed"
	faultSlices = "SlicesNotWritten" // only an event: the writer of slices reports no success
)

// faultTexts say what a fault means and what to do.
var faultTexts = map[string]string{
	faultAgent:  "the controller cannot reach the agent on its node, so device status is out of date; check that agent",
	faultSecret: "new nodes are not getting the latest cluster secret; check the Secret, and the controller's permission to update it",
	faultWrite:  "the controller cannot write some objects; check its permissions and the cluster's admission policies",
	faultSlices: "the scheduler is not receiving device updates; check the controller's permissions and the cluster's admission policies",
}

// faultTime is how long a fault lasts before the operator sees it. A restart of the agent takes less.
const faultTime = 20 * time.Second

// fault is a failure that goes on.
type fault struct {
	began time.Time
	told  time.Time // of the last event; zero: none
	text  string    // of that event
}

// faults are the present faults, by reason. Only the loop of Run uses them.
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

// tellFault writes the event of a fault, for the pod of this program, and returns its text.
func (c *Controller) tellFault(ctx context.Context, reason string, err error) string {
	c.Log.Warn(faultTexts[reason], "err", err)
	text := shorten(faultTexts[reason] + ": " + err.Error())
	name, _ := os.Hostname() // Kubernetes sets it to the name of the pod
	c.event(ctx, core.ObjectReference{APIVersion: "v1", Kind: "Pod", Namespace: c.Namespace, Name: name}, core.EventTypeWarning, reason, text)
	return text
}

// condition returns the condition ControllerHealthy. It is empty if no fault has lasted.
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
