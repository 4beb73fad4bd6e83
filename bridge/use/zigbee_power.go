package use

import (
	"errors"
	"sync"
	"time"

	"github.com/serialspan/serialspan/mesh/identity"
)

// shortestReboot is less than a host needs to reboot, and more than its agent needs to restart.
const shortestReboot = 10 * time.Second

// ErrStickRestarted ends a use whose Zigbee stick has returned and may have lost power. The caller must
// disconnect the application.
var ErrStickRestarted = errors.New("the Zigbee stick may have lost power, so its program must set it up again")

// zigbeePower hangs up the program of a Zigbee stick that may have lost its power, as a cable does. Such a
// stick has left its network and reports nothing, and a program whose port stays open never learns of that.
// An assist that is on makes the program reset the stick instead. A gateway's stick has its own power.
//
// It is safe for concurrent use. mu is taken before the locks of the assist and the use.
type zigbeePower struct {
	use *Use

	mu      sync.Mutex
	isKnown bool // the registry has told the device's kind
	isStick bool
	isDue   bool            // the device may have lost its power while its kind was not known, or the use was suspended
	owner   identity.NodeID // of the last session; zero: not known

	isAway      bool // the owner has reported the device missing, and has not reported its return
	isSuccessor bool // the application had the device in an earlier use, and has had no session since
}

// hadDevice reports whether the application has had a session, in this use or an earlier one.
func (z *zigbeePower) hadDevice() bool {
	z.mu.Lock()
	defer z.mu.Unlock()
	return z.isSuccessor || z.use.HadSession()
}

// found takes what the registry says about the device.
func (z *zigbeePower) found(t Target) {
	z.mu.Lock()
	defer z.mu.Unlock()
	z.isKnown, z.isStick = true, t.isZigbeeStick()
	if z.isDue {
		z.isDue = false
		z.lost()
	}
}

// accepted takes each ACCEPT, with the length of the outage that it ends. isNext: a session follows a lost one.
func (z *zigbeePower) accepted(owner identity.NodeID, isNext bool, outage time.Duration) {
	z.mu.Lock()
	hasMoved := !z.owner.IsZero() && z.owner != owner
	mayHaveRestarted := hasMoved || z.isAway || outage >= shortestReboot
	isBack := z.isSuccessor || isNext && mayHaveRestarted
	z.owner = owner
	z.mu.Unlock()
	if isBack {
		z.back()
	}
}

// away notes that the device is unplugged or has failed. The session may end before the device returns.
func (z *zigbeePower) away() {
	z.mu.Lock()
	defer z.mu.Unlock()
	z.isAway = true
}

// back says that a device which may have lost its power is usable again.
func (z *zigbeePower) back() {
	z.mu.Lock()
	defer z.mu.Unlock()
	z.isAway, z.isSuccessor = false, false
	if z.isDue = !z.isKnown || z.use.IsSuspended(); !z.isDue {
		z.lost()
	}
}

// save returns what the next process needs.
func (z *zigbeePower) save() (owner identity.NodeID, isDue bool) {
	z.mu.Lock()
	defer z.mu.Unlock()
	return z.owner, z.isDue
}

// lost hangs up the program of a Zigbee stick, unless the use is read-only or the assist resets the stick. Call it
// when a stick that may have lost its power is usable again.
func (z *zigbeePower) lost() {
	u := z.use
	if !z.isStick || u.ReadOnly {
		return
	}
	if h, ok := u.assist.(*zigbeeHost); ok && h.reportsLostStick() {
		return
	}
	u.cancel(ErrStickRestarted)
}
