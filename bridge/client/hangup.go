package client

// Hangup says when an attachment hangs up its program.
type Hangup string

// The values of Hangup.
const (
	// HangupOutage is the default. Users write it as "outage". It is never stored or sent, because
	// releases up to 0.6.0 reject the key. To reset an existing attachment to it, list "hangup" in
	// AttachmentSpec.Reset.
	HangupOutage Hangup = ""
	HangupReplug Hangup = "replug"
	HangupNever  Hangup = "never"
)

// hangupOutageText is how users spell HangupOutage.
const hangupOutageText Hangup = "outage"

// IsDefault reports whether h is HangupOutage, in either spelling.
func (h Hangup) IsDefault() bool { return h == HangupOutage || h == hangupOutageText }

// checkHangup checks that hangup has a valid value, and that the attachment supports it.
func (s AttachmentSpec) checkHangup(addError func(code Code, key, next, format string, args ...any)) {
	switch {
	case s.Hangup.IsDefault():
	case s.Hangup != HangupReplug && s.Hangup != HangupNever:
		addError(Invalid, "hangup", "use outage, replug or never", "%q is not supported", s.Hangup)
	case s.Assist != "":
		addError(Invalid, "hangup", "remove assist or hangup", "cannot be combined with assist, which handles outages and replugs itself")
	case s.Kind() == KindModbus:
		addError(Invalid, "hangup", "remove it", "has no effect on Modbus TCP clients, which always stay connected")
	case s.Kind() == KindUSB:
		addError(Invalid, "hangup", "remove it, or use a pty", "is not supported for a virtual USB stick")
	}
}
