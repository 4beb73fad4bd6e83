package registry

import (
	"strings"

	"github.com/serialspan/serialspan/mesh/problem"
)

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

// DetailSilent is the prefix for a gateway that has stopped responding on its connection.
const DetailSilent = "the gateway is not responding"

// IsUnplugged reports whether a device is away because it is unplugged. reason is the owner's
// explanation, such as Device.Detail. An empty reason counts as unplugged.
func IsUnplugged(reason string) bool {
	return reason == "" || Detail(reason).SaysUnplugged()
}

// Detail is an owner's explanation, such as Device.Detail or the text with which it ends a session. It arrives as a
// single string, which only these methods take apart.
type Detail string

// SaysUnplugged reports whether the owner has said that the stick is unplugged. Unlike IsUnplugged, it returns false
// for an empty Detail, which a device also has if its owner cannot be reached.
func (d Detail) SaysUnplugged() bool { return strings.HasPrefix(string(d), DetailUnplugged) }

// SaysSilent reports whether the owner has said that the device's gateway has stopped responding.
func (d Detail) SaysSilent() bool { return strings.HasPrefix(string(d), DetailSilent) }

// IsShared reports whether the device has several writers.
func (d Detail) IsShared() bool { return strings.HasPrefix(string(d), DetailShared) }

// Program returns the program that has opened the port on the owner, or "" if d names none.
func (d Detail) Program() string {
	_, program, _ := strings.Cut(string(d), DetailInUseBy)
	return program
}

// WithoutHeld returns d without the remark that a session waits for the device.
func (d Detail) WithoutHeld() Detail { return Detail(strings.TrimSuffix(string(d), DetailHeld)) }

// Split separates the cause from the owner's advice, which follows the last "; " outside quotes. Advice starts with a
// word, so "open /srv/a; b/tty: permission denied" has none.
func (d Detail) Split() (cause, next string) {
	p := problem.New("", "", string(d))
	firstWord, _, _ := strings.Cut(p.Next, " ")
	if p.Next == "" || strings.Contains(firstWord, "/") {
		return string(d), ""
	}
	return p.Cause, p.Next
}
