package zigbeestick

import (
	"encoding/binary"
	"slices"
	"time"
)

// The EZSP frame IDs of the commands that depend on the stick's state or change it, and of its callbacks.
const (
	idVersion          = 0x0000
	idNetworkInit      = 0x0017
	idNetworkState     = 0x0018
	idStackStatus      = 0x0019
	idFormNetwork      = 0x001e
	idLeaveNetwork     = 0x0020
	idPermitJoining    = 0x0022
	idTrustCenterJoin  = 0x0024
	idSendUnicast      = 0x0034
	idSendBroadcast    = 0x0036
	idMessageSent      = 0x003f
	idIncomingMessage  = 0x0045
	idLaunchBootloader = 0x008f
)

// These values are estimates, because no source documents them.
const (
	// maxCallbacks is the size of the callback queue. Further callbacks are dropped.
	maxCallbacks = 64
	// radioTime is how long a device takes to respond.
	radioTime = 25 * time.Millisecond
)

// ezsp handles commands and generates callbacks. A frame is sequence | control | 01 | ID (2) | parameters.
type ezsp struct {
	*board
	sequence  byte // sequence number of the last command
	isUp      bool // the host has started the network
	overflown bool // a callback was dropped since the last response
	answers   [][]byte
	callbacks [][]byte
	flying    []flight
}

// flight is something that is under way on the radio.
type flight struct {
	endsAt time.Duration
	end    func()
}

func (e *ezsp) command(p []byte) {
	const response, overflow = 0x80, 0x01
	if len(p) == 4 { // the first "version" has a short header
		e.answers = append(e.answers, append([]byte{p[0], response, idVersion}, e.carryOut(idVersion, nil)...))
	}
	if len(p) < 5 {
		return
	}
	e.sequence = p[0]
	header := []byte{p[0], response, 1, p[3], p[4]}
	if e.overflown {
		header[1], e.overflown = response|overflow, false
	}
	e.answers = append(e.answers, append(header, e.carryOut(binary.LittleEndian.Uint16(p[3:]), p[5:])...))
}

// carryOut executes a command, and returns the parameters of its response.
func (e *ezsp) carryOut(id uint16, parameters []byte) []byte {
	const noNetwork, joined, networkUp, broadcast = 0, 2, 0x90, 6
	switch id {
	case idNetworkState:
		if e.isUp {
			return []byte{joined}
		}
		return []byte{noNetwork}
	case idNetworkInit:
		e.isUp = true
		e.after(4*radioTime, func() { e.callBack(idStackStatus, []byte{networkUp}) })
	case idFormNetwork, idLeaveNetwork:
		e.note(Erased, 0)
	case idLaunchBootloader:
		e.note(Bootloader, 0)
	case idPermitJoining:
		if parameters[0] > 0 { // seconds
			e.after(radioTime, e.join)
		}
	case idSendUnicast:
		e.sendUnicast(parameters)
		return []byte{success, 0}
	case idSendBroadcast: // address (2) | APS frame (11) | radius | tag | length | message
		sent := slices.Concat([]byte{broadcast}, parameters[:13], []byte{parameters[14], success, 0})
		e.after(radioTime, func() { e.callBack(idMessageSent, sent) })
		return []byte{success, 0}
	}
	return fixedResponse(id, parameters)
}

// sendUnicast sends a message to the switch, to a lock or to the stick itself. p is type | address (2) | APS frame (11) | tag | length |
// message. An APS frame begins with profile (2) | cluster (2).
func (e *ezsp) sendUnicast(p []byte) {
	const fromLock, unlockResponse = 0x19, 0x01
	request := packet{
		address: binary.LittleEndian.Uint16(p[1:]), profile: binary.LittleEndian.Uint16(p[3:]),
		cluster: binary.LittleEndian.Uint16(p[5:]), message: p[16:],
	}

	var responses []packet
	switch {
	case request.profile == deviceProfile: // ZHA also asks the stick itself
		responses = []packet{describe(request)}
	case request.address == switchAddress:
		responses = e.handleAtSwitch(request)
	default:
		e.unlock(p)
		responses = []packet{{request.address, homeAutomation, request.cluster, []byte{fromLock, p[17], unlockResponse, success}}}
	}

	e.after(radioTime, func() {
		e.callBack(idMessageSent, append(slices.Clone(p[:15]), success, 0))
		for _, response := range responses {
			e.hear(response)
		}
	})
}

// join lets the switch join the network, unless it has already. ZHA waits for its announcement.
func (e *ezsp) join() {
	const unsecuredJoin, usePreconfiguredKey = 1, 0
	const deviceAnnounce, sequence, mainsPoweredRouter = 0x0013, 0, 0x8e
	if !e.wallSwitch.hasJoined {
		e.wallSwitch.hasJoined = true
		e.callBack(idTrustCenterJoin, slices.Concat(u16(switchAddress), []byte(switchEUI64), []byte{unsecuredJoin, usePreconfiguredKey}, u16(0)))
		announcement := slices.Concat([]byte{sequence}, u16(switchAddress), []byte(switchEUI64), []byte{mainsPoweredRouter})
		e.hear(packet{switchAddress, deviceProfile, deviceAnnounce, announcement})
	}
}

func (e *ezsp) after(delay time.Duration, end func()) {
	e.flying = append(e.flying, flight{e.now + delay, end})
}

// work queues the callbacks that are due. It returns when the next one is due, or 0 if there is none.
func (e *ezsp) work() time.Duration {
	for ; len(e.flying) > 0; e.flying = e.flying[1:] {
		if e.flying[0].endsAt > e.now {
			return e.flying[0].endsAt
		}
		e.flying[0].end()
	}
	return 0
}

func (e *ezsp) hear(from packet) {
	const unicast, quality, signal, noIndex = 0, 180, 0xc4, 0xff
	if !e.isUp {
		return
	}
	e.callBack(idIncomingMessage, slices.Concat(
		[]byte{unicast}, u16(from.profile), u16(from.cluster),
		[]byte{from.endpoint(), from.endpoint(), 0, 0, 0, 0, 0, quality, signal}, // no options, group or sequence
		u16(from.address), []byte{noIndex, noIndex, byte(len(from.message))}, from.message,
	))
}

func (e *ezsp) callBack(id byte, parameters []byte) {
	const asynchronous = 0x90
	if len(e.callbacks) == maxCallbacks {
		e.overflown = true
		return
	}
	e.callbacks = append(e.callbacks, append([]byte{e.sequence, asynchronous, 1, id, 0}, parameters...))
}

// next returns the next frame for the host, or nil. Responses take priority over callbacks, and are sent even if
// the host is not ready.
func (e *ezsp) next(isReady bool) (frame []byte) {
	switch {
	case len(e.answers) > 0:
		frame, e.answers = e.answers[0], e.answers[1:]
	case len(e.callbacks) > 0 && isReady:
		frame, e.callbacks = e.callbacks[0], e.callbacks[1:]
	}
	return frame
}

func (e *ezsp) isIdle() bool { return len(e.answers)+len(e.callbacks)+len(e.flying) == 0 }
