package view

import (
	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/bridge/profile"
)

// NeedsHangupHint reports whether the rule for "hangup: never" can apply to an attachment of a device of this kind.
func NeedsHangupHint(at client.Attachment, kind string) bool {
	isPTYOrTCP := at.Kind == client.KindPTY || at.Kind == client.KindTCP
	isGeneric := !profile.TraitsOf(kind).HasKnownPrograms
	return isGeneric && isPTYOrTCP && at.Hangup.IsDefault() && at.Assist == ""
}
