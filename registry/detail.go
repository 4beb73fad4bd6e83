package registry

import "strings"

// Phrases of Device.Detail that released members parse. They are wire format: never reword them.
const (
	DetailUnplugged = "unplugged"             // prefix: the stick is not plugged in
	DetailShared    = "shared by "            // prefix, before the number of writers
	DetailInUseBy   = " is in use by "        // between a port and the program that has opened it on the owner
	DetailHeld      = ", its session is held" // suffix: a session waits for a device that is away
)

// IsUnplugged reports whether an owner's reason why a device is away, such as Device.Detail, means
// that it is unplugged. An empty reason does.
func IsUnplugged(reason string) bool {
	return reason == "" || strings.HasPrefix(reason, DetailUnplugged)
}
