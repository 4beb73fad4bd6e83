package controller

import (
	"testing"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/serialspan/serialspan/cmd/serialspan-kube/internal/serialdevice"
)

func TestFree(t *testing.T) {
	for _, c := range []struct {
		ready, user string
		want        metav1.ConditionStatus
	}{
		{reasonPlugged, "", metav1.ConditionTrue},
		{reasonPlugged, "home/octoprint-1", metav1.ConditionFalse},
		{reasonAway, "", metav1.ConditionTrue},
		{reasonAway, "home/octoprint-1", metav1.ConditionFalse},
		{reasonNotHeard, "home/octoprint-1", metav1.ConditionFalse},
		{reasonNotHeard, "", metav1.ConditionUnknown},
		{reasonSeveral, "", metav1.ConditionUnknown},
		{reasonOther, "", metav1.ConditionUnknown},
	} {
		status := serialdevice.Status{User: c.user, Conditions: []metav1.Condition{{Type: serialdevice.Ready, Reason: c.ready}}}
		if free := freeOf(status); free.Status != c.want {
			t.Errorf("%s, used by %q: Free is %+v, want %s", c.ready, c.user, free, c.want)
		}
	}
}
