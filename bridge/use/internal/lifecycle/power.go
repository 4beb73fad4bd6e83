package lifecycle

import (
	"time"

	"github.com/serialspan/serialspan/mesh/identity"
)

// ShortestReboot is shorter than a reboot of a host, but longer than a restart of its agent.
const ShortestReboot = 10 * time.Second

// power decides to hang up the program of a Zigbee stick that may have lost power, as would happen with a local
// stick. Such a stick has left its network and reports nothing, and a program whose port stays open would never
// notice. An RFXtrx is treated likewise, except with HangupNever. HangupReplug extends this to any device.
type power struct {
	hangup   Hangup
	readOnly bool

	isFound   bool // the device was found in the registry, so the next three fields are valid
	isZigbee  bool
	isRFXtrx  bool
	isGateway bool

	owner           identity.NodeID // see State.Owner
	isAway          bool            // the owner has reported the device missing, and has not reported its return
	isUndecided     bool            // see State.MayHaveLostPower
	hadDeviceBefore bool            // see State.HadDeviceBefore
}

func (p *power) found(e Found) Decision {
	p.isFound = true
	p.isZigbee = e.IsZigbee
	p.isRFXtrx = e.IsRFXtrx
	p.isGateway = e.IsGateway
	if !p.isUndecided {
		return Decision{}
	}
	p.isUndecided = false
	return p.decide(e.Program)
}

func (p *power) accepted(e Accepted, followsLostSession bool) Decision {
	hasMoved := !p.owner.IsZero() && p.owner != e.Owner
	p.owner = e.Owner
	mayHaveRestarted := hasMoved || p.isAway || e.Outage >= ShortestReboot
	if p.hadDeviceBefore || (followsLostSession && mayHaveRestarted) {
		return p.deviceBack(e.Program)
	}
	// A long silence is weaker evidence, because a crash of the owner's agent can look the same. It is enough for
	// HangupReplug, whose programs mostly just read, so an unnecessary hang-up costs them little.
	switch {
	case !followsLostSession, !e.WasStalled, e.Silence < ShortestReboot:
		return Decision{}
	case p.hangup == HangupReplug:
		return p.deviceBack(e.Program)
	}
	return Decision{SuggestsReplug: p.decide(e.Program).SuggestsReplug}
}

// deviceBack handles the return of a device that may have lost power.
func (p *power) deviceBack(program Program) Decision {
	p.isAway = false
	p.hadDeviceBefore = false
	p.isUndecided = !p.isFound || program.IsSuspended
	if p.isUndecided {
		return Decision{}
	}
	return p.decide(program)
}

func (p *power) decide(program Program) Decision {
	switch {
	case p.isGateway, p.readOnly, program.HasResettingAssist:
		return Decision{}
	case p.isZigbee:
		return hangUp(ZigbeeLostPower)
	case p.isRFXtrx && p.hangup != HangupNever:
		return hangUp(RFXtrxLostPower)
	case p.hangup == HangupReplug:
		return hangUp(DeviceLostPower)
	}
	return Decision{SuggestsReplug: p.hangup == HangupOutage || p.hangup == HangupAuto}
}
