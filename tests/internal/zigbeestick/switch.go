package zigbeestick

import (
	"encoding/binary"
	"slices"
)

// The addresses of the switch. switchEUI64 is SwitchIEEE as it is on the wire.
const (
	SwitchIEEE = "02:7e:57:00:00:00:00:01"

	switchAddress = 0x3000
	switchEUI64   = "\x01\x00\x00\x00\x00\x57\x7e\x02"
)

// The switch's clusters, and the attributes that it reports.
const (
	basicCluster    = 0x0000
	onOffCluster    = 0x0006
	meteringCluster = 0x0702

	onOffAttribute     = 0x0000
	summationAttribute = 0x0000
)

// wallSwitch is the state of a mains-powered switch with one endpoint.
type wallSwitch struct{ hasJoined, isOn bool }

// describe returns the response to a request of the Zigbee Device Object. Each device describes itself as the
// switch, except that address 0 is the coordinator.
func describe(request packet) packet {
	const nodeDescriptor, simpleDescriptor, activeEndpoints, responseBit = 2, 4, 5, 0x8000
	const coordinator, router, band2400, mainsPowered, maxSize, smartPlug = 0, 1, 0x40, 0x8e, 82, 0x0051
	role := byte(router)
	if request.address == 0 {
		role = coordinator
	}

	var about []byte // stays empty for a request that needs only a status, such as a binding
	switch request.cluster {
	case nodeDescriptor:
		about = append(u16(request.address), role, band2400, mainsPowered, 0, 0, maxSize, maxSize, 0, 0, 0, maxSize, 0, 0)
	case activeEndpoints:
		about = append(u16(request.address), 1, 1)
	case simpleDescriptor: // endpoint | profile | device type | version | input clusters | output clusters
		descriptor := slices.Concat([]byte{1}, u16(homeAutomation), u16(smartPlug), []byte{1},
			[]byte{3}, u16(basicCluster), u16(onOffCluster), u16(meteringCluster), []byte{0})
		about = slices.Concat(u16(request.address), []byte{byte(len(descriptor))}, descriptor)
	}
	sequence := request.message[0]
	return packet{request.address, deviceProfile, request.cluster | responseBit, append([]byte{sequence, success}, about...)}
}

// handleAtSwitch lets the switch execute a command of the Zigbee Cluster Library, and returns what it sends back.
func (b *board) handleAtSwitch(request packet) []packet {
	const clusterSpecific = 0x01
	if request.cluster == onOffCluster && request.message[0]&clusterSpecific != 0 {
		return b.turn(request)
	}
	response := request
	response.message = b.handleGeneral(request.cluster, request.message)
	if response.message == nil {
		return nil
	}
	return []packet{response}
}

// A message of the Zigbee Cluster Library is control | sequence | command | payload. toClient is the control byte of
// a general command that wants no response, and the others are those commands.
const (
	toClient = 0x18

	readAttributes     = 0x00
	configureReporting = 0x06
	reportAttributes   = 0x0a
	defaultResponse    = 0x0b
)

// turn executes a command of the On/Off cluster. "On with timed off" has no effect on the switch: tests use its on
// time as the command's number.
func (b *board) turn(request packet) []packet {
	const on, onWithTimedOff = 0x01, 0x42
	sequence, command := request.message[1], request.message[2]
	response := request
	response.message = []byte{toClient, sequence, defaultResponse, command, success}
	if command == onWithTimedOff {
		b.note(Unlocked, int(binary.LittleEndian.Uint16(request.message[4:])))
		return []packet{response}
	}

	b.wallSwitch.isOn = command == on
	b.note(Switched, int(command))
	return []packet{response, b.report(onOffCluster, onOffAttribute)}
}

// handleGeneral returns the response to a command that all clusters have, or nil if it needs none.
func (b *board) handleGeneral(cluster uint16, request []byte) []byte {
	const unsupportedCommand, unsupportedAttribute = 0x81, 0x86
	sequence, command := request[1], request[2]
	switch command {
	case defaultResponse:
		return nil
	case configureReporting:
		return []byte{toClient, sequence, command + 1, success}
	case readAttributes:
		response := []byte{toClient, sequence, command + 1}
		for id := range slices.Chunk(request[3:], 2) {
			value, status := b.attribute(cluster, binary.LittleEndian.Uint16(id)), byte(success)
			if value == nil {
				status = unsupportedAttribute
			}
			response = slices.Concat(response, id, []byte{status}, value)
		}
		return response
	}
	return []byte{toClient, sequence, defaultResponse, command, unsupportedCommand}
}

// attribute returns the type and value of an attribute, or nil if the switch lacks it.
func (b *board) attribute(cluster, id uint16) []byte {
	const boolean, bitmap8, uint48, enum8, text = 0x10, 0x18, 0x25, 0x30, 0x42
	const manufacturer, model, unit, formatting, meterType = 0x0004, 0x0005, 0x0300, 0x0303, 0x0306
	switch [2]uint16{cluster, id} {
	case [2]uint16{basicCluster, manufacturer}:
		return append([]byte{text, 3}, "Lab"...)
	case [2]uint16{basicCluster, model}:
		return append([]byte{text, 6}, "Switch"...)
	case [2]uint16{onOffCluster, onOffAttribute}:
		if b.wallSwitch.isOn {
			return []byte{boolean, 1}
		}
		return []byte{boolean, 0}
	case [2]uint16{meteringCluster, summationAttribute}:
		return binary.LittleEndian.AppendUint64([]byte{uint48}, uint64(b.reports))[:7]
	case [2]uint16{meteringCluster, unit}:
		return []byte{enum8, 0} // kWh
	case [2]uint16{meteringCluster, formatting}, [2]uint16{meteringCluster, meterType}:
		return []byte{bitmap8, 0} // whole numbers, of electricity
	}
	return nil
}

// report returns the switch's next report of an attribute.
func (b *board) report(cluster, id uint16) packet {
	b.sequence++
	message := slices.Concat([]byte{toClient, b.sequence, reportAttributes}, u16(id), b.attribute(cluster, id))
	return packet{switchAddress, homeAutomation, cluster, message}
}
