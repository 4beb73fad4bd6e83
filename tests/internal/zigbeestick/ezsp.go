package zigbeestick

import (
	"encoding/binary"
	"slices"
	"time"
)

// The EZSP frame IDs that the stick implements. It responds to any other command with success.
const (
	idVersion              = 0x0000
	idGetExtendedValue     = 0x0003
	idNetworkInit          = 0x0017
	idStackStatus          = 0x0019
	idGetEUI64             = 0x0026
	idGetNetworkParameters = 0x0028
	idSendUnicast          = 0x0034
	idMessageSent          = 0x003f
	idIncomingMessage      = 0x0045
	idSourceRouteDiscovery = 0x005a
	idGetValue             = 0x00aa
	idExportKey            = 0x0114
)

// These values are estimates, because no source documents them.
const (
	// maxCallbacks is the size of the callback queue. Further callbacks are dropped.
	maxCallbacks = 64
	// radioTime is how long a device takes to respond.
	radioTime = 25 * time.Millisecond
)

// Parameters of the stick's network. The network key and the extended PAN ID consist of networkByte, repeated 16
// and 8 times.
const (
	panID       = 0x5353
	channel     = 15
	networkByte = 0x5a
)

// ezsp handles commands and generates callbacks. A frame is sequence | control | 01 | ID (2) | parameters.
type ezsp struct {
	*board
	sequence  byte // sequence number of the last command
	isUp      bool // the host has started the network
	overflown bool // a callback was dropped since the last response
	answers   [][]byte
	callbacks [][]byte
	flying    []unicast
}

// unicast is a command in flight to a lock. If parameters is nil, it represents the network starting up.
type unicast struct {
	parameters []byte // type | address (2) | APS frame (11) | tag | length | message
	answeredAt time.Duration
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
	const success, coordinator, power = 0, 1, 8
	network := func(n int) []byte { return slices.Repeat([]byte{networkByte}, n) }

	switch id {
	case idVersion:
		return []byte{13, 2, 0x50, 0x74} // protocol version, stack type, stack version
	case idGetValue:
		return []byte{success, 7, 0, 0, 7, 4, 5, 0, 0xaa} // hosts ask only for the version: 7.4.5, released
	case idGetExtendedValue:
		return []byte{success, 2, 1, 0} // the endpoint is enabled
	case idGetEUI64:
		return network(8)
	case idGetNetworkParameters:
		return slices.Concat([]byte{success, coordinator}, network(8), []byte{panID & 0xff, panID >> 8, power, channel}, make([]byte, 8))
	case idExportKey:
		return append(network(16), success, 0, 0, 0)
	case idSourceRouteDiscovery:
		return make([]byte, 4)
	case idNetworkInit:
		e.isUp = true
		e.flying = append(e.flying, unicast{answeredAt: e.now + 4*radioTime})
	case idSendUnicast:
		e.unlock(parameters)
		e.flying = append(e.flying, unicast{parameters, e.now + radioTime})
		return []byte{success, 0}
	}
	return []byte{success}
}

// work queues the callbacks that are due. It returns when the next one is due, or 0 if there is none.
func (e *ezsp) work() time.Duration {
	const networkUp, fromLock, unlockResponse, success = 0x90, 0x19, 0x01, 0
	for ; len(e.flying) > 0; e.flying = e.flying[1:] {
		if e.flying[0].answeredAt > e.now {
			return e.flying[0].answeredAt
		}
		p := e.flying[0].parameters
		if p == nil {
			e.callBack(idStackStatus, []byte{networkUp})
			continue
		}
		e.callBack(idMessageSent, append(slices.Clone(p[:15]), success, 0))
		e.hear(binary.LittleEndian.Uint16(p[1:]), binary.LittleEndian.Uint16(p[5:]), []byte{fromLock, p[17], unlockResponse, success})
	}
	return 0
}

func (e *ezsp) hear(from, cluster uint16, message []byte) {
	const endpoint, quality, signal, noIndex = 1, 180, 0xc4, 0xff
	if !e.isUp {
		return
	}
	p := binary.LittleEndian.AppendUint16([]byte{0, 0x04, 0x01}, cluster) // unicast, Home Automation profile
	p = append(p, endpoint, endpoint, 0, 0, 0, 0, 0, quality, signal)     // no options, group or sequence
	p = binary.LittleEndian.AppendUint16(p, from)
	e.callBack(idIncomingMessage, append(append(p, noIndex, noIndex, byte(len(message))), message...))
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
