package controller

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"k8s.io/apimachinery/pkg/api/meta"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/bridge/session"
	"github.com/serialspan/serialspan/cmd/serialspan-kube/internal/serialdevice"
	"github.com/serialspan/serialspan/registry"
)

// unplugTime is how long a stick is unplugged before its pod ends. A stick that resets itself is gone
// from USB for a shorter time.
const unplugTime = 5 * time.Second

// quietTime is how long the agent has had nothing more to say when an unplug ends a pod. After a slow write to the
// API server its news are waiting, and the last of them may be that the stick is back.
const quietTime = 100 * time.Millisecond

// absence is the time in which a device with Spec.Evict is unplugged, or in which its host is away.
type absence struct {
	isUnplugged bool   // its host says so
	host        string // NodeID
	since       time.Time
	limit       time.Duration // after this time the pod ends
	isConfirmed bool          // the limit has passed, and the agent's news are fresh: the pod ends
	isTold      bool          // the event is written
}

// evictions decides when a pod ends because of Spec.Evict. It has the absences by the name of their
// SerialDevice. All times are measured by this process. Only the loop of Run uses it.
type evictions map[string]*absence

// note records the state of a SerialDevice, which has its new status. named are all devices with its name.
func (all evictions) note(d serialdevice.SerialDevice, named []client.Device) {
	ready := meta.FindStatusCondition(d.Status.Conditions, serialdevice.Ready)
	if !d.Spec.Evict || ready.Reason == reasonPlugged || ready.Reason == reasonFault { // with a fault the stick is there
		delete(all, d.Name)
		return
	}
	now := absence{host: d.Status.NodeID, since: time.Now(), limit: session.ClaimHold}
	if stick, ok := d.Choose(named); ok {
		now.host, now.limit = cmp.Or(now.host, stick.NodeID.String()), max(now.limit, time.Duration(stick.LongHold)*time.Second)
		// A host that had the stick earlier says "unplugged" too, so only the last one counts.
		if isUnplugged(stick) && now.host == stick.NodeID.String() {
			now.isUnplugged, now.limit = true, unplugTime
		}
	}
	if was := all[d.Name]; was != nil && was.isUnplugged == now.isUnplugged {
		was.limit = max(was.limit, now.limit) // a restarted agent may have lost the entry with the hold
		return
	}
	all[d.Name] = &now
}

// isUnplugged reports whether the last word of a device's host is that it is unplugged. The state is
// "away" in all outages too. The hosts of all versions begin the detail with this word.
func isUnplugged(d client.Device) bool {
	return d.State == client.DeviceAway && strings.HasPrefix(d.Detail, registry.DetailUnplugged) // an empty Detail is no proof
}

// keep forgets the absences of all other SerialDevices.
func (all evictions) keep(devices []serialdevice.SerialDevice) {
	maps.DeleteFunc(all, func(name string, _ *absence) bool {
		return !slices.ContainsFunc(devices, func(d serialdevice.SerialDevice) bool { return d.Name == name })
	})
}

// awaitsHost reports whether there is an absence for confirm.
func (all evictions) awaitsHost() bool {
	for _, a := range all {
		if !a.isUnplugged && !a.isConfirmed {
			return true
		}
	}
	return false
}

// confirm takes the members as the agent sees them now; none if the agent does not answer. A host's time
// starts again if the fault may be ours: the agent hears nobody, or another member hears the host. confirm
// reports whether a pod has to end.
func (all evictions) confirm(members []client.Node) (changed bool) {
	isCutOff := !slices.ContainsFunc(members, func(n client.Node) bool { return !n.Self && n.State == client.NodeAlive })
	for _, a := range all {
		switch {
		case a.isUnplugged || a.isConfirmed:
		case isCutOff || slices.ContainsFunc(members, func(n client.Node) bool { return n.ID.String() == a.host && n.HeardBy != "" }):
			a.since = time.Now()
		case time.Since(a.since) >= a.limit:
			a.isConfirmed, changed = true, true
		}
	}
	return changed
}

// restart starts the time of each absence again, unless its pod has ended. It is for an agent that does not
// answer: the stick may be back.
func (all evictions) restart() {
	for _, a := range all {
		if !a.isTold {
			a.since, a.isConfirmed = time.Now(), false
		}
	}
}

// next returns a channel that fires when it is time for confirmUnplugs; nil: no stick waits for that.
func (all evictions) next() <-chan time.Time {
	var waits []time.Duration
	for _, a := range all {
		if a.isUnplugged && !a.isConfirmed {
			waits = append(waits, max(a.limit-time.Since(a.since), quietTime))
		}
	}
	if len(waits) == 0 {
		return nil
	}
	return time.After(slices.Min(waits))
}

// confirmUnplugs ends the pods whose sticks have been unplugged for long enough.
func (all evictions) confirmUnplugs() {
	for _, a := range all {
		if a.isUnplugged && time.Since(a.since) >= a.limit {
			a.isConfirmed = true
		}
	}
}

// evictNote is the text of the event Evict. The controller only taints the device. It cannot know whether the
// pod ends, since that depends on the version of the kube-controller-manager (kubernetes/kubernetes#141290).
func evictNote(device, why string, isByLimit bool) string {
	note := fmt.Sprintf("serial device %s has spec.evict, and %s, so this pod is marked for eviction", device, why)
	if isByLimit {
		note += "; the pod requests the device with a resource limit, so eviction needs Kubernetes 1.37.2; on older versions, delete the pod and give it a claim"
	}
	return note
}

// decide reports whether the pod of a device has to end. The first time that it does, why has the cause.
func (all evictions) decide(device string) (ends bool, why string) {
	a := all[device]
	if a == nil || !a.isConfirmed {
		return false, ""
	}
	if a.isTold {
		return true, ""
	}
	a.isTold = true
	if a.isUnplugged {
		return true, "it is unplugged"
	}
	return true, fmt.Sprintf("it has been unavailable for %v", a.limit)
}
