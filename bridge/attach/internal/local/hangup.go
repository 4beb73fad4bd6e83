package local

import (
	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/bridge/use"
)

// hangupOf returns the rule by which an attachment's programs are hung up. Assists, Modbus TCP clients and virtual USB
// sticks handle outages in their own ways, which build on use.HangupOutage.
func hangupOf(spec client.AttachmentSpec) use.Hangup {
	hasOwnRules := spec.Assist != "" || spec.Kind() == client.KindModbus || spec.Kind() == client.KindUSB
	switch {
	case spec.Hangup == client.HangupReplug:
		return use.HangupReplug
	case spec.Hangup == client.HangupNever:
		return use.HangupNever
	case spec.Hangup == client.HangupOutage, hasOwnRules:
		return use.HangupOutage
	}
	return use.HangupAuto
}
