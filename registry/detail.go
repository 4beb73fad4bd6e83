package registry

import "strings"

// Phrases of Device.Detail that released members parse. They are wire format: never reword them.
const (
	DetailUnplugged = "unplugged"             // prefix: the stick is not plugged in
	DetailShared    = "shared by "            // prefix, before the number of writers
	DetailInUseBy   = " is in use by "        // infix, between a port and the program that has opened it on the owner
	DetailHeld      = ", its session is held" // suffix: a session waits for a device that is away
)

// DetailLineWaits is the whole Detail of a device whose new line settings wait behind earlier bytes. Members compare it,
// so never reword it.
const DetailLineWaits = "new line settings are waiting, because flow control has paused the device"

// IsUnplugged reports whether a device is away because it is unplugged. reason is the owner's
// explanation, such as Device.Detail. An empty reason counts as unplugged.
func IsUnplugged(reason string) bool {
	return reason == "" || strings.HasPrefix(reason, DetailUnplugged)
}
