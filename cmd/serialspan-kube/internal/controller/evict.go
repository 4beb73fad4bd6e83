package controller

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"time"

	"k8s.io/apimachinery/pkg/api/meta"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/bridge/session"
	"github.com/serialspan/serialspan/cmd/serialspan-kube/internal/serialdevice"
	"github.com/serialspan/serialspan/registry"
)

// unplugTime is how long a stick must stay unplugged before its pod is evicted. A stick that resets itself
// disappears from USB for a shorter time.
const unplugTime = 5 * time.Second

// quietTime is how long the agent must have sent no update before an unplug evicts a pod. After a slow
// write to the API server, updates from the agent are queued, and the last of them may report that the
// stick is back.
const quietTime = 100 * time.Millisecond

// absence is a period during which a device with Spec.Evict is unplugged, or its host is unavailable.
type absence struct {
	isUnplugged bool   // the device's host reports the device as unplugged
	host        string // the NodeID of the device's host
	since       time.Time
	limit       time.Duration // how long the absence may last before the pod is evicted
	isConfirmed bool          // the limit has passed and the agent's data is current, so the pod is evicted
	isTold      bool          // decide has returned the cause, for the Evict event
}

// evictions decides when a pod is evicted because of Spec.Evict. It maps the name of a SerialDevice to its
// current absence. All times are measured by this process. Only the loop in Run uses it.
type evictions map[string]*absence

// note starts, continues or ends the absence of d. The status of d must be up to date. named holds all
// devices that have the name of d.
func (all evictions) note(d serialdevice.SerialDevice, named []client.Device) {
	ready := meta.FindStatusCondition(d.Status.Conditions, serialdevice.Ready)
	if !d.Spec.Evict || ready.Reason == reasonPlugged || ready.Reason == reasonFault { // a faulty stick is still plugged in
		delete(all, d.Name)
		return
	}
	now := absence{host: d.Status.NodeID, since: time.Now(), limit: session.ClaimHold}
	if stick, ok := d.Choose(named); ok {
		now.host, now.limit = cmp.Or(now.host, stick.NodeID.String()), max(now.limit, time.Duration(stick.LongHold)*time.Second)
		// Hosts that had the stick earlier also report "unplugged", so only the report of its last host counts.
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

// isUnplugged reports whether the device's host last reported the device as unplugged. The state alone is
// not enough, because it is also "away" during any outage. Hosts of all versions begin Detail with
// "unplugged".
func isUnplugged(d client.Device) bool {
	return d.State == client.DeviceAway && registry.Detail(d.Detail).SaysUnplugged() // Detail is also empty in a network outage
}

// keep deletes the absences of SerialDevices that are not in devices.
func (all evictions) keep(devices []serialdevice.SerialDevice) {
	maps.DeleteFunc(all, func(name string, _ *absence) bool {
		return !slices.ContainsFunc(devices, func(d serialdevice.SerialDevice) bool { return d.Name == name })
	})
}

// awaitsHost reports whether a host is unavailable and confirm has not yet confirmed its absence.
func (all evictions) awaitsHost() bool {
	for _, a := range all {
		if !a.isUnplugged && !a.isConfirmed {
			return true
		}
	}
	return false
}

// confirm confirms the absences of hosts that have been unavailable for their limit, and reports whether a
// pod must now be evicted. members is the agent's current member list, which is empty if the agent does
// not respond. A host's timer restarts if the fault may be on our side: the agent reaches no other member,
// or another member still hears from the host.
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

// restart restarts the timer of each absence whose pod is not yet marked for eviction. Run calls it when the
// agent does not respond, because the stick may be back.
func (all evictions) restart() {
	for _, a := range all {
		if !a.isTold {
			a.since, a.isConfirmed = time.Now(), false
		}
	}
}

// next returns a channel that fires when confirmUnplugs should be called. It returns nil if no unplug is
// waiting for confirmation.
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

// confirmUnplugs confirms the absences of sticks that have been unplugged for their limit. Their pods are
// then evicted.
func (all evictions) confirmUnplugs() {
	for _, a := range all {
		if a.isUnplugged && time.Since(a.since) >= a.limit {
			a.isConfirmed = true
		}
	}
}

// evictNote returns the text of the Evict event. The controller only taints the device. It cannot know
// whether the pod is evicted, since that depends on the version of the kube-controller-manager
// (kubernetes/kubernetes#141290).
func evictNote(device, why string, isByLimit bool) string {
	note := fmt.Sprintf("serial device %s has spec.evict, and %s, so this pod is marked for eviction", device, why)
	if isByLimit {
		note += "; the pod requests the device with a resource limit, so eviction needs Kubernetes 1.37.2; " +
			"on older versions, delete the pod and give it a claim"
	}
	return note
}

// decide reports whether the pod that uses a device must be evicted. why is the cause. It is set only the
// first time that decide returns true for an absence.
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
