package client

import (
	"github.com/serialspan/serialspan/bridge/profile"
	"github.com/serialspan/serialspan/mesh/spelling"
)

// Canonical returns s with its words and its address in the form that Check accepts. It takes
// words in any case, a URL such as tcp://127.0.0.1:6639, and a bare port for 127.0.0.1. With Expose
// a bare port stays, and Check refuses it: it could also mean all addresses.
func (s AttachmentSpec) Canonical() AttachmentSpec {
	s.Busy, s.Assist = profile.Busy(spelling.Word(string(s.Busy))), Assist(spelling.Word(string(s.Assist)))
	for _, kind := range AttachmentKinds() {
		where := kind.Where(&s)
		if kind.address == nil || s.Expose && spelling.IsPort(*where) {
			continue
		}
		schemes := []string{string(kind.Kind), "tcp"}
		if kind.Kind == KindTCP {
			schemes[1] = "socket" // as pyserial writes it
		}
		*where = spelling.Listen(*where, "127.0.0.1", schemes...)
	}
	return s
}
