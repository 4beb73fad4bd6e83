package zigbeestick

import "slices"

// The EZSP frame IDs of the commands whose response never changes.
const (
	idGetExtendedValue     = 0x0003
	idGetMfgToken          = 0x000b
	idSetManufacturerCode  = 0x0015
	idGetEUI64             = 0x0026
	idGetNodeID            = 0x0027
	idGetNetworkParameters = 0x0028
	idCustomFrame          = 0x0047
	idGetChildData         = 0x004a
	idGetConfiguration     = 0x0052
	idSourceRouteDiscovery = 0x005a
	idLookUpNodeID         = 0x0060
	idGetMulticastEntry    = 0x0063
	idReadAndClearCounters = 0x0065
	idGetSecurityState     = 0x0069
	idClearTransientKeys   = 0x006b
	idFindKeyEntry         = 0x0075
	idSetExtendedTimeout   = 0x007e
	idGetValue             = 0x00aa
	idReadCounters         = 0x00f1
	idGetTokenData         = 0x0102
	idImportTransientKey   = 0x0111
	idExportKey            = 0x0114
	idGetNetworkKeyInfo    = 0x0116
)

// success is the same status in EZSP, in the Zigbee Device Object and in the Zigbee Cluster Library.
const success = 0

// Parameters of the stick's network. The network key, the extended PAN ID and the stick's own EUI-64 consist of
// networkByte, repeated 16 and 8 times.
const (
	panID       = 0x5353
	channel     = 15
	networkByte = 0x5a
)

// configuration has the stick's configuration values by ID. All others are 0, so the tables of keys and addresses
// are empty.
var configuration = map[byte]uint16{
	0x06: 4, // the size of the multicast table
	0x0d: 5, // the security level
}

// fixedResponse returns the parameters of the response to a command. For an unknown command, that is success.
func fixedResponse(id uint16, parameters []byte) []byte {
	const (
		coordinator, power            = 1, 8
		notJoined, libraryNotPresent  = 0x93, 0xb5
		noIndex, freeBuffers          = 0xff, 0x03
		counters, allChannels, isTrue = 41, "\x00\xf8\xff\x07", 1
	)
	network := func(n int) []byte { return slices.Repeat([]byte{networkByte}, n) }
	zeros := func(n int) []byte { return make([]byte, n) }

	switch id {
	case idVersion:
		return []byte{13, 2, 0x50, 0x74} // protocol version, stack type, stack version
	case idGetValue:
		if parameters[0] == freeBuffers {
			return []byte{success, 1, 200}
		}
		return []byte{success, 7, 0, 0, 7, 4, 5, 0, 0xaa} // the version: 7.4.5, released
	case idGetExtendedValue:
		return []byte{success, 2, 1, 0} // the endpoint is enabled
	case idGetConfiguration:
		return append([]byte{success}, u16(configuration[parameters[0]])...)
	case idGetMfgToken:
		return append([]byte{8}, slices.Repeat([]byte{0xff}, 8)...) // never written
	case idCustomFrame, idGetTokenData:
		return []byte{libraryNotPresent, 0}
	case idGetEUI64:
		return network(8)
	case idGetNodeID:
		return u16(0)
	case idLookUpNodeID:
		return u16(switchAddress)
	case idGetNetworkParameters:
		return slices.Concat([]byte{success, coordinator}, network(8), u16(panID), []byte{power, channel}, zeros(4), []byte(allChannels))
	case idGetSecurityState:
		return slices.Concat([]byte{success}, zeros(2), network(8)) // the stick is the trust centre
	case idExportKey:
		return append(network(16), zeros(4)...)
	case idGetNetworkKeyInfo:
		return slices.Concat(zeros(4), []byte{isTrue}, zeros(7)) // the key is set, and its counters are 0
	case idGetChildData:
		return append([]byte{notJoined}, zeros(18)...)
	case idGetMulticastEntry:
		return zeros(5) // unused
	case idFindKeyEntry:
		return []byte{noIndex}
	case idReadCounters, idReadAndClearCounters:
		return zeros(2 * counters)
	case idSourceRouteDiscovery, idImportTransientKey:
		return zeros(4)
	case idSetManufacturerCode, idSetExtendedTimeout, idClearTransientKeys:
		return nil
	}
	return []byte{success}
}
